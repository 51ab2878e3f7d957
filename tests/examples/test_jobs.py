"""The six example jobs, each run with the command in its header, on real agents and servers."""

import tarfile
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path

import pytest

from tests.examples.as_told import documented_command, run_as_documented, run_unguarded, shell
from tests.examples.job_resources import DAY, EMAIL_TEMPLATE, JobResources
from tests.support.agents import Cluster, Node, ProcessResult, term_of
from tests.support.ports import free_port

pytestmark = [
    pytest.mark.xdist_group("examples"),
    pytest.mark.timeout(180),  # includes starting the agents and PostgreSQL
    pytest.mark.needs("initdb", "postgres", "psql", "setpriv", "import:aiosmtpd"),
]


def run_on_all_nodes(agents: Cluster, path: str, words: Mapping[str, object]) -> list[ProcessResult]:
    """Run the example's documented command on all nodes at once."""
    line = documented_command(path, words)
    with ThreadPoolExecutor() as pool:
        return list(pool.map(lambda node: shell(node, line), agents.nodes.values()))


def runs(node: Node, job: str) -> list[tuple[str, str]]:
    """Return the node and state of each run of a job."""
    entries = node.client(5).jobs(job)
    return [(run["node"], run["state"]) for entry in entries for run in entry["runs"]]


def test_report_is_written_once_and_is_idempotent(
    agents: Cluster, leader: Node, resources: JobResources
) -> None:
    """Every node runs the command. A day without logs gives an error instead of an empty report."""
    reports = resources.shared / "reports"
    words = {"LOGS": resources.shared / "logs", "REPORTS": reports, "[YYYY-MM-DD]": DAY}
    assert run_on_all_nodes(agents, "jobs/report.sh", words) == [ProcessResult(0, "")] * 2
    assert runs(leader, "report") == [(leader.name, "done")]
    written = (reports / f"{DAY}.txt").read_text()
    assert [line.split() for line in written.splitlines()[1:]] == [
        ["web-1", "3", "1", "failed"],
        ["web-2", "1", "0", "failed"],
    ]
    assert run_unguarded(leader, "jobs/report.sh", *words.values(), term=1) == ProcessResult(0, "")
    assert {file.name: file.read_text() for file in reports.iterdir()} == {f"{DAY}.txt": written}
    done = run_unguarded(leader, "jobs/report.sh", resources.shared / "logs", reports, "2026-03-01", term=1)
    assert done == ProcessResult(
        1, "", f"report.sh: there is no log of 2026-03-01 under {resources.shared}/logs: is it mounted?\n"
    )
    assert [file.name for file in reports.iterdir()] == [f"{DAY}.txt"]


def test_each_queued_mail_is_sent_once(agents: Cluster, leader: Node, resources: JobResources) -> None:
    """An invalid message stays in the outbox and is named in the error; the others are sent."""
    outbox = resources.shared / "outbox"
    for to in ("ada", "bob"):
        resources.put_letter(to)
    broken = resources.put_letter("broken", "Subject: to nobody\n\n")
    words = {"mail.example.org:25": resources.mailbox.address, "OUTBOX": outbox}
    first, second = run_on_all_nodes(agents, "jobs/send-mail.py", words)
    assert sorted((first.code, second.code)) == [0, 1]
    assert first.stderr + second.stderr == (
        f"send-mail.py: broken.eml was not sent, and stays: {broken} has no From or no To\n"
    )
    assert [resources.letters_to(to) for to in ("ada", "bob")] == [1, 1]
    assert sorted(file.name for file in (outbox / "sent").iterdir()) == ["ada.eml", "bob.eml"]
    broken.unlink()
    assert run_unguarded(leader, "jobs/send-mail.py", outbox, term=1) == ProcessResult(0, "")
    assert [resources.letters_to(to) for to in ("ada", "bob")] == [1, 1]


def test_resent_mail_keeps_its_message_id(leader: Node, resources: JobResources) -> None:
    """This happens if the machine dies after sending a message and before moving its file."""
    outbox = resources.shared / "outbox"
    resources.put_letter("eve")
    assert run_unguarded(leader, "jobs/send-mail.py", outbox, term=1).code == 0
    (outbox / "sent" / "eve.eml").rename(outbox / "eve.eml")
    assert run_unguarded(leader, "jobs/send-mail.py", outbox, term=1).code == 0
    ids = [
        letter["Message-ID"] for letter in resources.mailbox.letters() if letter["To"] == "eve@example.org"
    ]
    assert ids == ["<eve@127.0.0.1>"] * 2


def test_mail_stays_queued_while_mail_server_is_down(
    leader: Node, resources: JobResources, tmp_path: Path
) -> None:
    """The next run sends it. The error is one line."""
    (tmp_path / "zoe.eml").write_text(EMAIL_TEMPLATE.format(to="zoe"))
    leader.environment = resources.environment | {"SMTP_SERVER": f"127.0.0.1:{free_port()}"}
    done = run_unguarded(leader, "jobs/send-mail.py", tmp_path, term=1)
    leader.environment = resources.environment
    assert (done.code, done.output) == (1, "")
    assert done.stderr.startswith("send-mail.py: zoe.eml was not sent, and stays: ")
    assert done.stderr.count("\n") == 1
    assert (tmp_path / "zoe.eml").exists()


def test_directory_is_published_atomically_and_never_by_stale_leader(
    agents: Cluster, leader: Node, resources: JobResources
) -> None:
    """Unchanged content is not published again, and the last three versions are kept."""
    source, shared = resources.srv / "catalogue", resources.shared / "catalogue"
    words = {"SOURCE": source, "SHARED": shared}
    published = "jobs/publish.sh"
    assert run_as_documented(leader, published, words) == ProcessResult(0, "")
    first = shared.resolve()
    assert resources.prices == "first"
    assert run_as_documented(leader, published, words) == ProcessResult(0, "")
    assert shared.resolve() == first
    term = term_of(leader)
    for later in range(1, 5):
        resources.publish_next(f"later {later}")
        assert run_unguarded(leader, published, source, shared, term=term + later) == ProcessResult(0, "")
        assert resources.prices == f"later {later}"
    versions = sorted((resources.shared / "catalogue.versions").iterdir())
    assert len(versions) == 3
    assert versions[-1] == shared.resolve()
    resources.publish_next("stale")
    done = run_as_documented(leader, published, words)
    assert done.code == 1
    assert f"has seen term {term + 4}" in done.stderr
    assert resources.prices == "later 4"
    assert run_as_documented(agents.others(leader)[0], published, words) == ProcessResult(1, "")


def test_archive_is_created_once_a_day_and_recreated_if_corrupt(
    agents: Cluster, leader: Node, resources: JobResources
) -> None:
    """The oldest archive is deleted only once a new one exists."""
    contracts, archives = resources.srv / "contracts", resources.shared / "archives"
    for month in range(10, 13):
        (archives / f"contracts-2025-{month}-01.tar.gz").write_text("old")
    words = {"DIRECTORY": contracts, "ARCHIVES": archives, "[COUNT]": 3}
    assert run_on_all_nodes(agents, "jobs/archive.sh", words) == [ProcessResult(0, "")] * 2
    assert runs(leader, "archive") == [(leader.name, "done")]
    kept = sorted(file.name for file in archives.glob("contracts-*.tar.gz"))
    assert kept[:-1] == ["contracts-2025-11-01.tar.gz", "contracts-2025-12-01.tar.gz"]
    archive = archives / kept[-1]
    assert content(archive, "contracts/one") == "signed\n"
    made = archive.stat().st_ino
    assert run_unguarded(leader, "jobs/archive.sh", contracts, archives, 3, term=1) == ProcessResult(0, "")
    assert archive.stat().st_ino == made
    archive.write_bytes(b"damaged")
    assert run_unguarded(leader, "jobs/archive.sh", contracts, archives, 3, term=1) == ProcessResult(0, "")
    assert content(archive, "contracts/one") == "signed\n"
    assert sorted(file.name for file in archives.iterdir()) == sorted([*kept, f"{kept[-1]}.sha256"])


def content(archive: Path, name: str) -> str:
    """Return the content of a file in an archive."""
    with tarfile.open(archive) as file:
        member = file.extractfile(name)
        assert member is not None
        return member.read().decode()


def test_monthly_roll_up_is_repeatable_and_rejects_stale_leader(
    agents: Cluster, leader: Node, resources: JobResources
) -> None:
    """It covers the whole month in UTC, in one transaction. A repeated run counts again from the start."""
    rolled_up, month = "jobs/roll-up.sh", "2026-02"
    assert run_on_all_nodes(agents, rolled_up, {"[YYYY-MM]": month}) == [ProcessResult(0, "")] * 2
    assert runs(leader, "roll-up") == [(leader.name, "done")]
    assert resources.rolled_up() == ["/|2|15.0", "/order|1|5.0"]
    assert resources.database.ask("-c", "SELECT count(*) FROM visits_by_month") == "2"
    resources.database.ask("-c", "INSERT INTO visit VALUES ('2026-02-20 00:00Z', '/late', 7)")
    term = term_of(leader)
    stale = run_unguarded(leader, rolled_up, month, term=term - 1)
    refusal = (
        f"roll-up.sh: {month} was rolled up by term {term}, and ours is {term - 1}: nothing was changed\n"
    )
    assert stale == ProcessResult(1, "", refusal)
    assert resources.rolled_up() == ["/|2|15.0", "/order|1|5.0"]
    assert run_unguarded(leader, rolled_up, month, term=term) == ProcessResult(0, "")
    assert resources.rolled_up() == ["/|2|15.0", "/late|1|7.0", "/order|1|5.0"]


def test_failed_roll_up_is_rolled_back(leader: Node, resources: JobResources) -> None:
    """Neither the rows nor the term change."""
    ask = resources.database.ask
    ask("-c", "ALTER TABLE visits_by_month ADD CONSTRAINT few CHECK (visits < 1000)")
    ask("-c", "INSERT INTO visit SELECT '2025-06-01Z', '/', 1 FROM generate_series(1, 1000)")
    ask("-c", "INSERT INTO visits_by_month VALUES ('2025-06-01', '/', 1, 1)")
    before = ask("-c", "SELECT term FROM fence")
    done = run_unguarded(leader, "jobs/roll-up.sh", "2025-06", term=int(before) + 1)
    assert done.code != 0
    assert "few" in done.stderr
    assert ask("-c", "SELECT visits FROM visits_by_month WHERE month = '2025-06-01'") == "1"
    assert ask("-c", "SELECT term FROM fence") == before


def test_health_check_reports_each_outage_and_recovery_once(
    agents: Cluster, leader: Node, resources: JobResources
) -> None:
    """Only the leader reports, and the next leader knows what was reported."""
    words = {"STATE": resources.shared / "health.json", "URL…": resources.web.url}
    script = "jobs/health-check.py"
    follower = agents.others(leader)[0]
    assert run_as_documented(leader, script, words) == ProcessResult(0, "")
    resources.web.status = HTTPStatus.SERVICE_UNAVAILABLE
    down = ProcessResult(1, f"DOWN {resources.web.url}: HTTP Error 503: Service Unavailable\n")
    assert run_as_documented(follower, script, words) == ProcessResult(1, "")
    assert run_as_documented(leader, script, words) == down
    assert run_unguarded(follower, script, *words.values(), term=1) == ProcessResult(1, "")
    resources.web.status = HTTPStatus.OK
    assert run_as_documented(leader, script, words) == ProcessResult(0, f"UP {resources.web.url}\n")
    assert run_as_documented(leader, script, words) == ProcessResult(0, "")
