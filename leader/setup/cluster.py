"""Create the configuration of a new cluster, or install that of an existing one."""

from collections.abc import Callable, Sequence

from leader.config.address import parse_address
from leader.config.load import from_document, load
from leader.config.model import Config, InstanceConfig
from leader.errors import ConfigurationError, Refused, UsageError
from leader.setup import files
from leader.setup.servers import check_local_server, check_unused, check_voters

SERVER_COUNTS = (1, 3, 5)
PORT = 7380
USER = "agent"
CONFIG_PATH = f"{files.FOLDER}/{files.CONFIGURATION}"


def load_local_config() -> Config:
    """Load this machine's configuration."""
    if files.CONFIGURATION not in files.read_existing():
        raise ConfigurationError(
            f"{CONFIG_PATH} does not exist: begin with `leader setup ADDRESS…` on one machine, "
            "and join it from the "
            "others with `leader setup --join`"
        )
    return load(CONFIG_PATH, {})


def shared_files() -> files.SetupFiles:
    """Return the files to include in a join token."""
    config = load_local_config()
    if config.origins.get("node.name") == CONFIG_PATH:
        raise Refused(f"{CONFIG_PATH} names this node, and a token is for others: remove name under [node]")
    quorum, tls = config.quorum, config.quorum.tls
    named = {quorum.password_file, tls.ca_file, tls.cert_file, tls.key_file, tls.pinned_file, CONFIG_PATH} - {
        ""
    }
    existing = {f"{files.FOLDER}/{name}": (name, text) for name, text in files.read_existing().items()}
    if missing := named - set(existing):
        raise Refused(f"a join token cannot include {min(missing)}: copy that and {files.FOLDER} by hand")
    return dict(existing[path] for path in named)


def create_cluster(addresses: Sequence[str], read_password: Callable[[], str]) -> None:
    """Write the files of a new cluster, unless they already exist."""
    if len(addresses) not in SERVER_COUNTS:
        raise UsageError(
            f"{len(addresses)} is not a supported number of Redis servers: list 1, 3 or 5; with two "
            "machines, a small third one without jobs is enough"
        )
    are_external = any("://" in address for address in addresses)
    urls = list(addresses) if are_external else [server_url(address) for address in addresses]
    listed = from_document({"cluster": "new", "quorum": {"instances": urls}}, "leader setup").quorum
    if any(parse_address(url).on_this_machine for url in urls):
        raise UsageError("other machines cannot reach an address such as 127.0.0.1: use a network address")
    if files.CONFIGURATION in files.read_existing():
        if load_local_config().quorum.fingerprint != listed.fingerprint:
            raise Refused(f"{CONFIG_PATH} lists other servers: to change them, see `man leader-quorum`")
        return
    if are_external:
        install_files(external_server_files(listed.instances, read_password), check_voters)
    else:
        text = files.render_configuration(urls, USER, password=True, certificate=True)
        install_files({**files.new_secrets(), files.CONFIGURATION: text}, check_unused)


def install_files(new_files: files.SetupFiles, check: Callable[[Config], None]) -> None:
    """Validate the files against this machine and with `check`, then write them."""
    files.check_conflicts(new_files)
    with files.staged_config(new_files) as config:
        check_local_server(config)
        check(config)
    files.write(new_files)


def server_url(address: str) -> str:
    """Return the URL of the Redis server that setup runs at this address."""
    return f"rediss://[{address}]:{PORT}" if ":" in address else f"rediss://{address}:{PORT}"


def external_server_files(
    listed: Sequence[InstanceConfig], read_password: Callable[[], str]
) -> files.SetupFiles:
    """Build the configuration files for externally managed Redis servers."""
    users = {instance.username for instance in listed}
    if len(users) > 1 or any(instance.has_own_password for instance in listed):
        raise UsageError("write the same user into each URL, or none, and no password: setup prompts for it")
    password = read_password()
    urls = [instance.url for instance in listed]
    text = files.render_configuration(urls, *users, password=bool(password), certificate=False)
    return {files.CONFIGURATION: text} | ({files.PASSWORD: password} if password else {})
