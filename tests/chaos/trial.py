"""The systems under test: programs that are started, queried and stopped like `leader agent`.

Nodes, proxies, servers, faults and observers are the same for all of them.
"""

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Trial:
    """A program that `python -m` starts with the arguments `agent --config FILE`."""

    name: str
    program: tuple[str, ...]
    """The module and its extra arguments."""
    knows_others: bool = True
    """Whether followers also report which node is the leader."""
    is_bent: bool = False
    """Whether this is a mutant, whose violations the lab must detect."""

    @classmethod
    def bent(cls, mutant: str) -> "Trial":
        """Return a system whose agents run the given protocol mutant."""
        return cls(f"leader, {mutant}", ("tests.chaos.bent", mutant), is_bent=True)


LEADER = Trial("leader", ("leader",))
REDLOCK = Trial("Redlock", ("tests.chaos.peer",), knows_others=False)
