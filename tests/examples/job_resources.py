"""Real resources for the six example jobs: directories, a database, a mail server and a web service.

All files are under a directory that every user can access; `shared` represents a shared file system.
"""

import re
import shutil
import subprocess
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from leader.base.clock import wall_ms
from tests.support.examples import EXAMPLES, example
from tests.support.mail import Mailbox
from tests.support.ports import serving
from tests.support.postgres import Postgres

USER = "www-data"
"""The user that runs the example jobs."""
DAY = "2026-02-28"
LINE = '10.0.0.1 - - [28/Feb/2026:12:00:00 +0000] "GET / HTTP/1.1" {status} 512\n'
EMAIL_TEMPLATE = "From: shop@example.org\nTo: {to}@example.org\nSubject: Your order\n\nIt is on its way.\n"
VISITS = """
INSERT INTO visit VALUES ('2026-02-01 00:00:00Z', '/', 10), ('2026-02-28 23:59:59Z', '/', 20),
    ('2026-02-14 12:00:00Z', '/order', 5), ('2026-01-31 23:59:59Z', '/', 9), ('2026-03-01 00:00:00Z', '/', 9);
"""
RECENT_VISITS = """
INSERT INTO visit SELECT now() - ages * interval '1 month', '/recent', 5 FROM generate_series(0, 2) ages;
"""
DAY_S = 24 * 60 * 60


class Service:
    """A web service with a settable health status."""

    def __init__(self) -> None:
        self.status = HTTPStatus.OK
        self.url = ""


@contextmanager
def service() -> Iterator[Service]:
    """Run the web service on a loopback port."""
    state = Service()

    class Answer(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(state.status)
            self.send_header("Content-Length", "0")
            self.end_headers()

        def log_message(self, *_: object) -> None:  # nothing on standard error
            pass

    with serving(ThreadingHTTPServer(("127.0.0.1", 0), Answer)) as port:
        state.url = f"http://127.0.0.1:{port}/healthz"
        yield state


class JobResources:
    """The directories and servers that one cluster's jobs use."""

    def __init__(self, directory: Path, database: Postgres, mailbox: Mailbox, web: Service) -> None:
        self.database, self.mailbox, self.web = database, mailbox, web
        self.created_s = wall_ms() / 1000
        self.srv = directory / "srv"
        self.shared = self.srv / "shared"
        self.scripts = directory / "scripts"
        for name in ("catalogue", "contracts", "shared/outbox", "shared/archives", "shared/anacron"):
            (self.srv / name).mkdir(parents=True)
        shutil.copytree(EXAMPLES / "jobs", self.scripts)
        for server, statuses in (("web-1", (200, 500, 200)), ("web-2", (404,))):
            self.log(server, DAY, statuses)
        self.publish_next("first")
        (self.srv / "contracts" / "one").write_text("signed\n")

    def log(self, server: str, day: str, statuses: Sequence[int]) -> None:
        """Write a web server's access log for one day."""
        file = self.shared / "logs" / server / f"{day}.log"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("".join(LINE.format(status=status) for status in statuses))

    def publish_next(self, prices: str) -> None:
        """Stage the prices to publish next."""
        (self.srv / "catalogue" / "prices").write_text(f"{prices}\n")

    @property
    def prices(self) -> str:
        """The published prices."""
        return (self.shared / "catalogue" / "prices").read_text().strip()

    def put_letter(self, to: str, text: str = EMAIL_TEMPLATE) -> Path:
        """Queue an email in the outbox."""
        file = self.shared / "outbox" / f"{to}.eml"
        file.write_text(text.format(to=to))
        return file

    def letters_to(self, to: str) -> int:
        """Count the emails delivered to this recipient."""
        return sum(letter["To"] == f"{to}@example.org" for letter in self.mailbox.letters())

    def make_ready(self, customer: str) -> None:
        """Create work for every job, regardless of the date, and mark the web service as down."""
        for days in (-1, 0, 1):
            day = time.strftime("%Y-%m-%d", time.localtime(self.created_s - days * DAY_S))
            self.log("web-1", day, (200, 200, 500))
        self.put_letter(customer)
        self.database.ask("-c", RECENT_VISITS)
        self.web.status = HTTPStatus.SERVICE_UNAVAILABLE

    @property
    def environment(self) -> dict[str, str]:
        """The environment variables that point jobs at the servers, and set their time zone."""
        return {**self.database.environment, "SMTP_SERVER": self.mailbox.address, "TZ": self._noon_zone()}

    def _noon_zone(self) -> str:
        """Return a time zone in which the creation time is about noon, so that no test spans midnight."""
        created = time.localtime(self.created_s)
        hours_east = created.tm_gmtoff // 3600 + 12 - created.tm_hour
        return f"NOON{-hours_east:+d}"  # POSIX counts hours west of Greenwich

    def adapt_example(self, text: str) -> str:
        """Replace the directories and servers in an example's text with the real ones."""
        servers = {
            "SMTP_SERVER": self.mailbox.address,
            "PGDATABASE": self.database.environment["PGDATABASE"],
            "SERVICES": f'"{self.web.url}"',
        }
        for name, value in servers.items():
            text = re.sub(rf"^{name}=.*$", f"{name}={value}", text, flags=re.MULTILINE)
        return text.replace("/usr/local/bin/", f"{self.scripts}/").replace("/srv/", f"{self.srv}/")

    def rolled_up(self) -> list[str]:
        """Return the aggregated rows for February."""
        rows = "SELECT page, visits, took_ms FROM visits_by_month WHERE month = '2026-02-01' ORDER BY page"
        return self.database.ask("-c", rows).splitlines()

    def give_to(self, user: str) -> None:
        """Make the user the owner of the jobs' data."""
        subprocess.run(["chown", "-R", user, str(self.srv)], check=True)


@contextmanager
def job_resources(directory: Path, database: Postgres, mailbox: Mailbox) -> Iterator[JobResources]:
    """Yield resources whose database has three visits in February."""
    database.ask("-f", str(example("jobs/roll-up-tables.sql")))
    database.ask("-c", VISITS)
    with service() as web:
        yield JobResources(directory, database, mailbox, web)
