"""The open object of named facts that a run, a history and a disable each have.

A record carries the names that it does not know, so a new fact needs no new table. Agents of 0.10 accept the
object, but drop it when they rewrite a record. So the loss of a fact must be harmless.
"""

import json

type Facts = frozendict[str, bool | int | str]

NO_FACTS: Facts = frozendict()
MAX_FACTS_CHARS = 150
"""The limit of one object's JSON. It keeps a merged history within the size of its record."""
CODE_KNOWN = "code_known"
"""True for a run of an `is-leader` line whose exit code 0 proves a success; see `shown_state`."""
KNOWN_CODE_FACTS: Facts = frozendict({CODE_KNOWN: True})


def decode_facts(value: object = None) -> Facts:
    """Return the valid facts in an untrusted JSON value. A bad one never costs its record."""
    items = value.items() if isinstance(value, dict) else ()
    return _limit({name: fact for name, fact in items if isinstance(fact, (int, str))}) if items else NO_FACTS


def merge_facts(first: Facts, second: Facts) -> Facts:
    """Combine two objects by name, in any order. Of two values, the greater wins."""
    if not (first and second):
        return first or second
    items = sorted((*first.items(), *second.items()), key=lambda item: (isinstance(item[1], str), item[1]))
    return _limit(dict(items))


def _limit(facts: dict[str, bool | int | str]) -> Facts:
    """Keep the shortest facts that fit, in an order that is the same on all nodes."""
    items = sorted(facts.items(), key=lambda item: (len(json.dumps(item)), item[0]))
    while len(json.dumps(dict(items[:MAX_FACTS_CHARS]))) > MAX_FACTS_CHARS:
        items = items[: min(len(items), MAX_FACTS_CHARS) - 1]
    return frozendict(items)
