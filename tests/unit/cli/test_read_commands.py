"""The arguments of `leader status`, `jobs`, `history` and `job runs` reach the agent."""

import json
from urllib.parse import parse_qs, urlsplit

import pytest

from leader.cli.main import main
from tests.support.fake_server import fake_unix_server
from tests.unit.api.fakes import thread


@pytest.fixture
def path(tmp_path):
    """Provide the path of the agent's socket."""
    return tmp_path / "leader.sock"


def first_request(path, line):
    """Run a command against a socket that never responds, and return the target of its first request."""
    targets = []
    with fake_unix_server(path, lambda connection: targets.append(connection.recv(4096).split()[1].decode())):
        assert main([*line.split(), "--socket", str(path), "--timeout", "30s"]) == 3
    return targets[0]


@pytest.mark.parametrize(
    ("line", "target"),
    [
        ("status", "/v1/verdict?jobs&jobs_error&annotations&scanned_leaders&safeguards&job="),
        ("status reports", "/v1/verdict?history&job="),
        ("status --json", "/v1/status"),
        ("status reports --json", "/v1/elections/reports"),
        ("status --safeguards --json", "/v1/safeguards"),
        ("jobs", "/v1/verdict?annotations&scanned_leaders&run_notes&job="),
        ("jobs --json", "/v1/jobs"),
        ("history", "/v1/history"),
        ("health", "/v1/verdict?refresh"),
    ],
)
def test_arguments_select_the_route(path, line, target):
    """Without a response, each command exits 3."""
    assert first_request(path, line) == target


@pytest.mark.parametrize(
    ("arguments", "route", "query"),
    [
        ("", "/v1/runs", {"failed": ["0"], "limit": ["50"]}),
        ("report --failed --limit 3", "/v1/runs/report", {"failed": ["1"], "limit": ["3"]}),
    ],
)
def test_job_runs_passes_its_filters_to_the_agent(path, arguments, route, query):
    """Without any, it asks for the 50 newest runs of all jobs."""
    target = urlsplit(first_request(path, f"job runs {arguments}"))
    assert (target.path, parse_qs(target.query)) == (route, query)


@pytest.mark.parametrize(("period", "has_end"), [("--since 2d", False), ("--on yesterday", True)])
def test_job_runs_limits_only_a_day_at_both_ends(path, period, has_end):
    """--since has no end."""
    query = parse_qs(urlsplit(first_request(path, f"job runs {period}")).query)
    assert ("since_ms" in query, "until_ms" in query) == (True, has_end)


def test_status_of_one_election_is_json_only_on_request(path, capsys):
    """Both forms leave out the other elections."""
    with thread(path):
        assert main(["status", "reports", "--json", "--socket", str(path), "--timeout", "30s"]) == 0
        assert json.loads(capsys.readouterr().out)["election"] == "reports"
        assert main(["status", "reports", "--socket", str(path), "--timeout", "30s"]) == 0
    text = capsys.readouterr().out
    assert ("reports" in text, "default" in text, "{" in text) == (True, False, False)


@pytest.mark.parametrize(("arguments", "code"), [("", 0), ("--json", 0), ("report --json", 1)])
def test_jobs_fails_only_for_a_named_job_without_runs(path, arguments, code):
    """An empty list is no error."""
    with thread(path):
        assert main(["jobs", *arguments.split(), "--socket", str(path), "--timeout", "30s"]) == code


@pytest.mark.parametrize("line", ["job runs a/b", "job runs --limit all", "history --limit all"])
def test_invalid_value_is_a_usage_error_before_any_request(path, line):
    """No agent runs, so a request would exit 3."""
    assert main([*line.split(), "--socket", str(path)]) == 2
