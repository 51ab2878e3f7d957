"""Steps that the stories about alerts share."""

import json

from tests.virtual.agent_views import document

RARE = "0 0 29 2 * root leader once rare -- rare\n"
"""A guarded line that is never due in a story."""


def run_job(machine, name, exit_code=0) -> None:
    """Run a job from outside the crontabs, as a new run however recent the last one is."""
    machine.cluster.job(name).exit_code = exit_code
    process = machine.run(f"leader once {name} --gap 1ms -- {name}")
    assert process.result == exit_code, process.output


def expect_after(cluster, minutes, *texts):
    """Check that nothing arrives for this many minutes, and exactly these lines within two more."""
    __tracebackhide__ = True
    cluster.wait(minutes=minutes, seconds=-5)
    cluster.alerts.expect()
    cluster.wait(minutes=2)
    return cluster.alerts.expect(*texts)


def on_trouble(*commands) -> str:
    """Return the setting with these alert commands."""
    return f"on_trouble = {json.dumps(commands)}"


def problem_kinds(machine) -> list[str]:
    """Return the kinds of the problems that an agent lists."""
    return [problem["kind"] for problem in document(machine, "problems")["problems"]]


def health(machine) -> str:
    """Return the output of `leader health`."""
    return machine.run("leader health").output


def metrics(machine) -> str:
    """Return the agent's metrics."""
    return machine.request("/metrics")[1]
