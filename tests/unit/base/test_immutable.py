"""`@immutable` behaves like the frozen dataclass that it stands for."""

import pickle
import subprocess
import sys
from dataclasses import FrozenInstanceError, asdict, dataclass, field, fields, replace
from functools import cached_property
from itertools import product

import pytest

from leader.base.immutable import immutable
from leader.base.snapshot import LeadershipStatus
from leader.election.rules.calls import LeaseHolder
from tests.support.processes import PROJECT


def observe(decorator):
    """Return the results of comparing, hashing, printing and converting objects of the decorated classes."""

    @decorator
    class Login:
        user: str
        password: str = field(default="secret", repr=False)
        comment: str = field(default="", compare=False)

    @decorator
    class Name:
        text: str

        @cached_property
        def upper(self):
            return self.text.upper()

    started, stopped = (decorator(type(name, (), {})) for name in ("Started", "Stopped"))
    values = [Login("a"), Login("b"), Login("a", "other"), Login("a", comment="new"), Name("a"), Name("b")]
    values += [started(), stopped()]
    others = [*map(replace, values), "a", ("a",), (), None]
    comparisons = [(a == b, a != b, a in {b, 0}) for a, b in product(values, others)]
    return comparisons, repr(values), list(map(asdict, values)), Name("a").upper


def test_immutable_behaves_like_frozen_dataclass():
    """This includes hidden fields, and classes without fields."""
    assert observe(immutable) == observe(dataclass(frozen=True))
    holder = LeaseHolder("a", "0", 1)
    assert pickle.loads(pickle.dumps(holder)) == holder  # noqa: S301 - written above


@pytest.mark.stage("process")  # starts many processes
def test_mypy_rejects_assignment_to_immutable_field(tmp_path):
    """Nothing else keeps the fields read-only."""
    code = "from leader.base.immutable import immutable\n@immutable\nclass A:\n    x: int\nA(1).x = 2"
    (tmp_path / "leader/base").mkdir(parents=True)
    (tmp_path / "leader/__init__.py").touch()
    (tmp_path / "leader/base/immutable.py").symlink_to(PROJECT / "leader/base/immutable.py")
    result = subprocess.run(
        [sys.executable, "-m", "mypy", "-c", code], cwd=tmp_path, capture_output=True, text=True, check=False
    )
    assert 'Property "x" defined in "A" is read-only' in result.stdout


def test_leadership_status_is_frozen_at_runtime():
    """Users of the library may have no type checker."""
    status = LeadershipStatus(*(None for _ in fields(LeadershipStatus)))
    with pytest.raises(FrozenInstanceError):
        status.leader = True
