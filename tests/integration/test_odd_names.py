"""Invalid names in any input cannot inject terminal escapes, HTTP headers or metric labels."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from urllib.parse import quote

import pytest
from prometheus_client.parser import text_string_to_metric_families

from leader.base.sanitize import is_valid_name
from leader.base.snapshot import LeadershipStatus
from leader.config.load import from_document
from leader.errors import ConfigurationError
from leader.http_server.http import HttpRequest, headers_of
from leader.http_server.peers import PeerCredentials
from tests.support.agents import Node, Settings
from tests.support.logged_jobs import listed_jobs
from tests.support.lone import standalone_node
from tests.unit.api.fakes import FakeSource, respond, serving
from tests.unit.api.talking import get

INVALID_NAMES = [
    "\x1b[2J\x1b]0;owned\x07",
    "a\r\nLeader-Term: 9",
    "../../etc/passwd",
    "..",
    "a/b",
    'a"} 1\nleader_is_leader{election="x',
    "\u202egnp",
    "\x9b31m",
    "a b",
    "$(id)",
    "a:b",
    "x" * 65,
    "é",
    "{0}",
    "%s%n",
]
EXIT_CODES = {1, 2, 3, 75}
ROOT = PeerCredentials(1, 0, 0, frozenset({0}))

pytestmark = [pytest.mark.stage("timing"), pytest.mark.xdist_group("odd-names")]


@pytest.mark.parametrize("invalid", [*INVALID_NAMES, "", "a\x00"])
def test_invalid_name_is_rejected(invalid: str) -> None:
    """It therefore never becomes a key, a channel, a label or a file name."""
    assert not is_valid_name(invalid)


@pytest.mark.parametrize("invalid", INVALID_NAMES)
@pytest.mark.parametrize(
    "place",
    [
        lambda invalid: {"cluster": invalid},
        lambda invalid: {"node": {"name": invalid}},
        lambda invalid: {"elections": {invalid: {}}},
        lambda invalid: {"quorum": {"instances": {invalid: "redis://h"}}},
    ],
    ids=["cluster", "node", "election", "instance"],
)
def test_invalid_name_in_configuration_is_rejected(
    place: Callable[[str], dict[str, object]], invalid: str
) -> None:
    """Each message escapes the name, so that it is printable."""
    good = {"cluster": "c", "node": {"name": "n"}, "quorum": {"instances": ["redis://h"]}}
    with pytest.raises(ConfigurationError) as caught:
        from_document(good | place(invalid), "f.toml")
    assert all(problem.isprintable() for problem in caught.value.problems)


ROUTES = [
    ("GET", "/v1/elections/{}/leader", {}),
    ("GET", "/v1/elections/{}", {}),
    ("GET", "/v1/jobs/{}", {}),
    ("GET", "/{}", {}),
    ("POST", "/v1/jobs/{}/claim", {"election": "default"}),
    ("POST", "/v1/jobs/report/claim", {"election": None, "nonce": "ODD"}),
    ("POST", "/v1/jobs/{}/end", {"nonce": "n"}),
    ("POST", "/v1/jobs/{}/run", {"nonce": "n"}),
    ("POST", "/v1/elections/{}/step-down", {}),
    ("POST", "/v1/elections/default/step-down", {"to": "ODD"}),
    ("POST", "/v1/nodes/{}/forget", {}),
    ("POST", "/v1/pause", {"reason": "ODD", "for_ms": 0}),
]


# All routes share one validator, so one gets every name and the others get one.
@pytest.mark.parametrize(
    ("method", "path", "body", "invalid"),
    [(*ROUTES[0], name) for name in INVALID_NAMES] + [(*route, INVALID_NAMES[0]) for route in ROUTES[1:]],
)
async def test_invalid_name_in_request_path_or_body_is_rejected(
    method: str, path: str, body: dict[str, object], invalid: str
) -> None:
    """The response is a JSON error with printable headers, and the request has no effect."""
    source = FakeSource()
    payload = {key: invalid if value == "ODD" else value for key, value in body.items()}
    response = respond(
        source, HttpRequest(method, path.format(quote(invalid, safe="")), json.dumps(payload).encode(), ROOT)
    )
    if response.produce is not None:
        response = await response.produce()
    assert 400 <= response.status < 500, response
    assert "error" in json.loads(response.body)
    assert all(value.isascii() and value.isprintable() for _, value in headers_of(response))
    assert not source.wishes
    assert not source.ended
    assert not source.operator.orders


@pytest.mark.parametrize("invalid", INVALID_NAMES)
async def test_invalid_node_name_cannot_inject_a_header(tmp_path: Path, invalid: str) -> None:
    """This is a second defence, in case such a name passes validation."""

    class InvalidNameSource(FakeSource):
        def leadership(self, election: str) -> LeadershipStatus:
            return LeadershipStatus(election, invalid, leader=False, term=4, holder=invalid, remaining_ms=0)

    async with serving(tmp_path / "s", InvalidNameSource()):
        answer = await get(tmp_path / "s", "/leader")
    head, _, body = answer.partition(b"\r\n\r\n")
    assert len(re.findall(rb"\r\nLeader-Term: ", head)) == 1
    assert head.isascii()
    assert json.loads(body)["holder"] == invalid


@pytest.mark.parametrize("invalid", INVALID_NAMES)
def test_invalid_job_name_cannot_inject_a_metric_label(invalid: str) -> None:
    """Prometheus parses the name unchanged, and finds no extra sample."""
    source = FakeSource(run_counts={(invalid, "done"): 3})
    response = respond(source, HttpRequest("GET", "/metrics"))
    families = text_string_to_metric_families(response.body.decode())
    (runs,) = [family for family in families if family.name == "leader_job_runs"]
    assert [sample.labels["leader_job"] for sample in runs.samples] == [invalid]


@pytest.fixture(scope="module")
def node() -> Iterator[Node]:
    """A node whose agent responds but whose quorum is unreachable."""
    with standalone_node(Settings(["redis://127.0.0.1:1"])) as one:
        one.start()
        listed_jobs(one)  # creates the run log's file, which would otherwise appear during a test
        yield one


@pytest.mark.parametrize(
    "command",
    [
        ("is-leader", "ODD"),
        ("wait", "ODD", "--timeout", "1ms"),
        ("run", "--timeout", "1ms", "ODD", "--", "true"),
        ("once", "ODD", "--", "true"),
        ("once", "report", "--election", "ODD", "--", "true"),
        ("status", "ODD"),
        ("health", "ODD"),
        ("jobs", "ODD"),
        ("step-down", "--to", "ODD"),
        ("step-down", "ODD"),
        ("forget", "ODD"),
        ("agent", "--node", "ODD"),
    ],
    ids=" ".join,
)
def test_command_rejects_invalid_name_with_printable_output(node: Node, command: tuple[str, ...]) -> None:
    """It exits with a documented code, starts nothing and creates no file."""
    before = {path for path in node.directory.rglob("*") if path.name != "log"}
    for invalid in INVALID_NAMES[:1] + INVALID_NAMES[2:3]:
        ended = node.run(*(invalid if word == "ODD" else word for word in command))
        assert ended.code in EXIT_CODES | {ConfigurationError.exit_code}, ended
        for line in (ended.output + ended.stderr).splitlines():
            assert line.isprintable(), ended
            assert "Traceback" not in line
    assert {path for path in node.directory.rglob("*") if path.name != "log"} == before
    assert not Path("/etc/passwd.lock").exists()
