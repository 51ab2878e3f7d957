"""The shorter forms of a node's name, which the screens show and the commands accept."""

from collections.abc import Collection

from leader.base.sanitize import NAME_CHARACTERS

MAX_PLAIN_NAME_CHARS = 14
"""A name with one dot, such as `web.prod`, is taken for a host and its domain only if it is longer."""


def has_domain(name: str) -> bool:
    """Return whether a name looks like a fully qualified host name, unlike `10.0.1.23` and `web.1`."""
    host, *domain = name.split(".")
    is_long = len(domain) > 1 or len(name) > MAX_PLAIN_NAME_CHARS
    return bool(host and domain) and is_long and domain[-1][:1].isalpha() and NAME_CHARACTERS.issuperset(name)


def host_names(name: str) -> list[str]:
    """Return what a node could be called, shortest first: `a`, `a.example` and `a.example.com`."""
    if not has_domain(name):
        return [name]
    labels = name.split(".")
    return [".".join(labels[: count + 1]) for count in range(len(labels))]


def resolve_node_name(name: str, known: Collection[str]) -> str:
    """Return the only known node that `name` stands for, or else `name` itself. An exact name wins."""
    matches = [node for node in known if name in host_names(node)]
    return matches[0] if len(matches) == 1 else name
