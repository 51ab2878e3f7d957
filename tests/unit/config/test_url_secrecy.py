"""No spelling of a URL puts its password into a message. A seeded property test.

Each password consists of marker words, joined by characters that have a meaning in a URL, a list or TOML.
So a piece of a password is found too. `tests/integration/test_misspelled_urls.py` has real servers.
"""

import json
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random

import pytest

from leader.admin.reconfigure.plan import ParsedConfigFile, make_plan
from leader.admin.setup import cluster
from leader.config.load import from_document, load
from leader.config.model import Config
from leader.config.redaction import redact_command, redact_urls
from leader.config.show import render
from leader.doctor.configuration import check_values
from leader.errors import LeaderError
from leader.problems.configured_safeguards import check_configured_safeguards
from leader.problems.programs import missing_program_error
from leader.redis_client.factory import make_instances
from leader.redis_client.failures import explain_error_reply, explain_failure, explain_timeout

SEED, URL_COUNT = 1, 200
WORD, NUMBER = "zqxj", "48151"
"""The pieces of a password. One can pass for a host or a path, and the other for a port or a database."""
SEPARATORS = (*"@/?#:% ,;&=[]\"'\\$\t", "://", "@/", "%40", "%zz", "", "ü")
SCHEMES = (*["redis://"] * 4, "rediss://", "REDIS://", "rdis://", "redis:/", "redis:", "redis//", "//", "")
HOSTS = ("10.0.0.1", "10.0.0.1:6379", "db.example:6379/2", "[fd00::1]:6379", "fd00::1", "localhost", "$HOST")
SHAPES = (
    "{scheme}{password}@{host}",
    "{scheme}:{password}@{host}",
    "{scheme}agent:{password}@{host}",
    "{scheme}{password}:@{host}",
    "{scheme}{host}?password={password}",
    "{scheme}{host}/0?db=1&auth={password}",
    "{scheme}{host},password={password},ssl=true",
    "unix://{password}@/run/redis.sock",
    "unix://:{password}@/run/redis.sock",
    "unix:///:{password}@/run/redis.sock",
    "unix://agent:{password}@/run/redis.sock",
    "unix:///run/redis.sock?password={password}",
    "unix:///run/redis.sock&password={password}",
)
OTHER_URLS = [f"redis://10.0.0.1:6379{separator}{WORD}" for separator in ("/", ":", "/0/", "#", " ")]
QUORUM = 'cluster = "c"\n[quorum]\ninstances = ["redis://10.0.0.9"]\n'
FILES = (
    'cluster = "c"\n[quorum]\ninstances = [{quoted}]',
    'cluster = "c"\n[quorum]\ninstances = [{quoted}, {quoted}, "redis://10.0.0.9"]',
    'cluster = "c"\n[quorum]\ninstances = {quoted}',
    'cluster = "c"\n[quorum]\ninstances = [[{quoted}]]',
    'cluster = "c"\n[quorum]\ninstances = [{raw}]',
    'cluster = "c"\n[quorum]\ninstances = ["{raw}"]',
    'cluster = "c"\n[quorum.instances]\na = {quoted}',
    'cluster = "c"\n[quorum.instances]\n{quoted} = "a"',
    'cluster = "c"\nquorum = {quoted}',
    "cluster = {quoted}",
    QUORUM + "generation = 2\n[quorum.previous]\ninstances = [{quoted}]",
    QUORUM + "url = {quoted}\nlease = [{quoted}]\nusername = {quoted}",
    QUORUM + "username = {quoted}",
    QUORUM + "[{quoted}]",
    QUORUM + "[{quoted}]\n[{quoted}]",
    QUORUM + "[jobs]\non_trouble = {command}",
)
"""A URL in its place, and in the places where it ends up by mistake."""
LOGIN_ERRORS = (
    "WRONGPASS invalid username-password pair or user is disabled.",
    "NOAUTH Authentication required.",
    "ERR AUTH <password> called without any password configured for the default user.",
    "ERR unknown command 'AUTH', with args beginning with: '{user}' '{password}'",
    "ERR max number of clients reached",
)


def generate_urls() -> list[str]:
    """Return the same misspelled URLs on every run."""
    random = Random(SEED)

    def password() -> str:
        pieces = random.choices((WORD, WORD, NUMBER), k=random.randint(1, 3))
        return pieces[0] + "".join(random.choice(SEPARATORS) + piece for piece in pieces[1:])

    return OTHER_URLS + [
        shape.format(scheme=random.choice(SCHEMES), host=random.choice(HOSTS), password=password())
        for shape in random.choices(SHAPES, k=URL_COUNT)
    ]


URLS = generate_urls()


def assert_secret(url: str, produce: Callable[..., object], *arguments: object) -> bool:
    """Check that neither the result nor the error has a piece of the password. Return whether it worked."""
    try:
        text, is_accepted = str(produce(*arguments)), True
    except LeaderError as error:
        text, is_accepted = str(error), False
    assert WORD not in text.lower(), url
    assert NUMBER not in text, url
    return is_accepted


def describe(config: Config) -> Iterator[object]:
    """Yield what commands and the agent say about a valid configuration, also if its servers fail."""
    yield from (render(config), config.notes, config.warnings, config.quorum.changes)
    yield from (check_values(config), check_configured_safeguards(config))
    for server, client in zip(config.quorum.all_instances, make_instances(config), strict=True):
        context = client.error_context
        yield from (server, client.name, client.url, context)
        yield explain_failure(context, ConnectionRefusedError())
        yield explain_timeout(context, "resolving", 1)
        for reply in LOGIN_ERRORS:
            yield explain_error_reply(context, reply.format(user=server.username, password=server.password))


def load_and_describe(file: Path, environ: dict[str, str]) -> list[object]:
    """Load a configuration, and return all that is said about it."""
    return list(describe(load(str(file), environ)))


def test_no_url_in_the_file_reveals_its_password(tmp_path: Path) -> None:
    """Each URL is tried in its proper place, and in three others."""
    file, random, accepted = tmp_path / "leader.toml", Random(SEED), 0
    for url in URLS:
        for template in (FILES[0], *random.sample(FILES, 3)):
            command = json.dumps(f"curl -fsS '{url}'")
            file.write_text(template.format(raw=url, quoted=json.dumps(url), command=command))
            accepted += assert_secret(url, load_and_describe, file, {})
    assert accepted > URL_COUNT / 4


def test_no_url_in_a_variable_reveals_its_password(tmp_path: Path) -> None:
    """LEADER_QUORUM is split at spaces, also at those within a password."""
    file, random, accepted = tmp_path / "leader.toml", Random(SEED), 0
    file.write_text(QUORUM)
    for url in URLS:
        several = random.choice((" ", ",", ", ", ";")).join([url, url.replace("10.0.0.1", "10.0.0.2")])
        other = random.choice(("LEADER_CLUSTER", "LEADER_LEASE", "LEADER_LISTEN", "LEADER_PASSWORD_FILE"))
        for environ in ({"LEADER_QUORUM": url}, {"LEADER_QUORUM": several}, {other: url.lstrip("/")}):
            accepted += assert_secret(url, load_and_describe, file, environ)
    assert accepted > URL_COUNT / 10


def test_no_argument_of_quorum_reveals_its_password(tmp_path: Path) -> None:
    """The cluster has its own servers, so that plain hosts are valid too. A shell may split the URL."""
    password = tmp_path / "password"
    password.write_text("other")
    quorum = {"instances": ["rediss://10.0.0.9:7380"], "username": "agent", "password_file": str(password)}
    text = "".join(f"{key} = {json.dumps(value)}\n" for key, value in quorum.items())
    config = from_document({"cluster": "c", "quorum": quorum}, "leader.toml")
    current = ParsedConfigFile(f'cluster = "c"\n[quorum]\n{text}', config)

    def plan(arguments: list[str]) -> object:
        return make_plan(current, arguments).joint.config.quorum.changes

    accepted = [assert_secret(url, plan, words) for url in URLS for words in ([url], url.split(), [url, url])]
    assert any(accepted)


def test_no_argument_of_setup_reveals_its_password(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Setup splits its arguments at commas and spaces. Here it ends at the prompt, before it connects."""
    monkeypatch.setattr("leader.admin.setup.files.FOLDER", str(tmp_path))
    prompts = []

    def refuse_prompt() -> str:
        prompts.append(True)
        raise LeaderError("no password was given")

    for url in URLS:
        addresses = url.replace(",", " ").split()
        assert not assert_secret(url, cluster.create_cluster, addresses, None, refuse_prompt, bool, bool)
    assert prompts


def test_no_command_reveals_its_password() -> None:
    """A hook or an alert command is logged when it fails, and a missing program is published."""
    for url in URLS:
        for command in (f"curl -fsS '{url}'", f"URL='{url}' notify", f"'{url}'"):
            assert_secret(url, redact_command, command)
            assert_secret(url, missing_program_error, command, "/nowhere")
        # An unquoted blank would make the password's first piece a program, for anyone who reads it.
        assert_secret(url, missing_program_error, "".join(url.split()), "/nowhere")
        settings = {
            "jobs": {"on_trouble": [f"curl '{url}'"]},
            "fitness": {"command": ["redis-cli", "-u", url]},
        }
        config = from_document({"cluster": "c", "quorum": {"instances": ["redis://10.0.0.9"]}} | settings, "")
        assert_secret(url, check_values, config)


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ("redis-cli -u redis://:p@ss@db ping", "redis-cli -u redis://***@db ping"),
        ("notify 'https://db/?user=a&password=b' now", "notify 'https://db/?user=a&password=***' now"),
        ("curl https://example.org/topic | mail ops@example.org",) * 2,
        ("curl https://h/a?e=me@x.org",) * 2,
        ("curl http://[fd00::1]:8025/to/me@x.org",) * 2,
        ("apprise ntfy://$HOST/topic?email=me@x.org",) * 2,
        ("apprise mailto://me:p@ss@h?to=you@x.org", "apprise mailto://***@h?to=you@x.org"),
        ("curl https://me:pass/word@h/a", "curl https://***@h/a"),
        ("curl https://h/a?next=https://me:pass@b", "curl https://h/a?next=https://***@b"),
        ("redis-cli -u redis://p/ss@db", "redis-cli -u redis://***@db"),
        ("redis-cli -u redis://me:12/p@s/s@db", "redis-cli -u redis://***@db"),
        ("redis-cli -u redis://:p?s=s@db", "redis-cli -u redis://***@db"),
        ("redis-cli -u redis://db?password=p@ss", "redis-cli -u redis://db?password=***"),
    ],
)
def test_config_show_hides_only_the_logins_in_a_command(command: str, shown: str) -> None:
    """Its reader can read the file anyway, and needs the rest to compare the nodes."""
    document = {
        "cluster": "c",
        "quorum": {"instances": ["redis://10.0.0.9"]},
        "jobs": {"on_trouble": [command]},
    }
    assert json.dumps([shown]) in render(from_document(document, "leader.toml"))


@pytest.mark.parametrize(
    ("command", "shown"),
    [
        ('logger -t leader "$LEADER_TEXT"', 'logger -t leader "$LEADER_TEXT"'),
        ("/etc/leader.d/notify --all", "/etc/leader.d/notify --all"),
        ("curl https://hooks.example.org/TOKEN", "curl …"),
        ("/usr/bin/curl hooks.example.org/TOKEN", "/usr/bin/curl …"),
        ("TOKEN=abc notify", "…"),
    ],
)
def test_command_with_a_url_is_shown_as_its_program(command: str, shown: str) -> None:
    """A webhook's secret is its path."""
    assert redact_command(command) == shown


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("curl: (7) Failed to connect to db port 443", "curl: (7) Failed to connect to db port 443"),
        ("wget: https://hooks.example.org/TOKEN: Bad port", "wget: … Bad port"),
        ("cannot reach postgres://app:pass word@db now", "cannot reach … now"),
        ("sh: 1: app:password@db: not found", "sh: 1: … not found"),
        (
            "Max retries exceeded with url: /T01/TOKEN (Caused by",
            "Max retries exceeded with url: … (Caused by",
        ),
        ("ValueError: unknown url type: '/TOKEN'", "ValueError: unknown url type: '…"),
        ("/srv/notify: Cannot POST /hooks?key=TOKEN", "/srv/notify: Cannot POST …"),
        ("cannot open hooks.example.org/TOKEN now", "cannot open … now"),
        ("no reply from alerts:8080/TOKEN or 10.0.0.9/TOKEN", "no reply from … or …"),
        ("sh: 1: /usr/bin/curl: not found",) * 2,
        ("curl: cannot read /etc/leader.d/token, try 1.5/3",) * 2,
    ],
)
def test_output_of_a_program_keeps_all_but_its_urls(line: str, shown: str) -> None:
    """The last line of a health check's output is published."""
    assert redact_urls(line) == shown
