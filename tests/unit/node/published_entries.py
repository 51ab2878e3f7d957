"""An agent's entry in the registry, as other nodes read it."""

from leader.membership.entry import decode


def published_entry(agent):
    """Return the agent's entry, as another node would read it."""
    return decode("a", agent._make_worker_context({}).registration())
