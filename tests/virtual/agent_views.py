"""What an agent tells through its API and its commands."""

import json

from prometheus_client.parser import text_string_to_metric_families

from tests.support.schemas import check

ONE_NODE, TWO_NODES = ["web1"], ["web1", "web2"]


def document(machine, name: str, job: str = "") -> dict:
    """Return the agent's document /v1/NAME or /v1/NAME/JOB, checked against its schema."""
    found = machine.get(f"/v1/{name}/{job}" if job else f"/v1/{name}")
    check(found, name)
    return found


def term_of(machine) -> int:
    """Return the term of the leader, as this machine knows it."""
    return machine.get("/v1/elections/default")["term"]


def remaining_s(machine) -> float:
    """Return for how long the machine is certain to lead."""
    return machine.get("/v1/elections/default")["remaining_ms"] / 1000


def leaderships(machine) -> list[dict]:
    """Return the entries of `leader history`, oldest first."""
    history = json.loads(machine.output_of("leader history default --json --limit 0"))
    check(history, "history")
    return history["leaderships"][::-1]


def end_causes(machine) -> list[str]:
    """Return why each leadership ended, oldest first. The cause of the current one is empty."""
    return [leadership["cause"] for leadership in leaderships(machine)]


def metric_values(machine, name: str, /, **labels: str) -> list[float]:
    """Return the value of each sample with this name and these labels."""
    families = text_string_to_metric_families(machine.request("/metrics")[1])
    samples = [sample for family in families for sample in family.samples if sample.name == name]
    return [sample.value for sample in samples if labels.items() <= sample.labels.items()]


def metric(machine, name: str, /, **labels: str) -> float:
    """Return the value of the only sample with this name and these labels."""
    (value,) = metric_values(machine, name, **labels)
    return value


def findings(machine):
    """Return the doctor's findings by code, except those about the real machine that runs the test."""
    document = json.loads(machine.run("leader doctor --json").output)
    return {each["code"]: each for each in document["findings"] if not each["code"].startswith("host-")}


def safeguard(machine, name):
    """Return one safeguard as an agent reports it."""
    return next(entry for entry in document(machine, "safeguards")["safeguards"] if entry["name"] == name)
