"""The steps of a change, for each way of writing [quorum]."""

import re

import pytest

from leader.admin.reconfigure.plan import make_plan
from leader.errors import LeaderError
from tests.unit.admin.reconfigure.config_files import config_file

URLS = ["redis://a", "redis://b", "redis://c"]
TAIL = '\n# the node\n[node]\nname = "web1"  # its name\n'
LAYOUTS = [
    '[quorum]\n# servers\ninstances = ["redis://a"]  # one\nlease = "5s"  # short\n' + TAIL,
    '[quorum]\ninstances = ["redis://a"]',
    '[quorum]\ninstances = [\n  "redis://a",  # rack 1\n]\n' + TAIL,
    '[quorum]\ninstances = ["redis://a"]\n[quorum.tls]\n' + TAIL,
    '[quorum]\ninstances = ["redis://a"]\n' + TAIL + "[quorum.tls]\n",
    '[quorum]\nlease = "5s"\n[quorum.instances]\neast = "redis://a"  # rack 1\n' + TAIL,
    '[quorum.instances]\neast = "redis://a"\n' + TAIL,
    'quorum = {instances = ["redis://a"], lease = "5s"}\n' + TAIL,
    'quorum.instances = ["redis://a"]\nquorum.lease = "5s"\n' + TAIL,
    '[quorum]\ngeneration = 2\nlease = "15s"\ninstances = ["redis://a", "redis://b", "redis://c"]\n'
    '[quorum.previous]\ninstances = ["redis://a"]\n' + TAIL,
]


@pytest.mark.parametrize("layout", LAYOUTS, ids=map(str, range(len(LAYOUTS))))
def test_change_steps_are_adjacent_resumable_and_keep_rest_of_file(layout: str) -> None:
    """Each step is written over the previous one, as on a node."""
    current = config_file(layout)
    plan = make_plan(current, URLS, "15s")
    old, joint, new = plan.configurations
    assert joint.follows(old)
    assert new.follows(joint)
    resumed = make_plan(plan.joint, URLS[::-1], "15000ms")
    assert resumed.configurations == plan.configurations
    assert not make_plan(resumed.new, URLS, "15s").has_joint_step
    for file in (resumed.old, resumed.joint, resumed.new):
        assert re.findall("#.*", file.text) == re.findall("#.*", current.text)
        assert file.config.node == current.config.node
        assert file.config.quorum.instances[0] == current.config.quorum.instances[0]


@pytest.mark.parametrize(
    ("addresses", "lease", "message"),
    [
        ([], "15", "--lease must be a duration"),
        ([], "", "--lease must be a duration"),
        ([], "2h", "--lease must be from"),
        (["10.0.0.1"], None, "give URLs"),
        (["redis://10.0.0.300"], None, "IPv4"),
        (["redis://a", "redis://A:6379"], None, "twice"),
        (["redis://b", "redis://b/1"], None, "same server"),
        (["redis://:sesame@b"], None, "password_file"),
        (["redis://localhost"], None, "network address"),
    ],
)
def test_invalid_addresses_and_leases_are_rejected(
    addresses: list[str], lease: str | None, message: str
) -> None:
    """No message repeats a password."""
    with pytest.raises(LeaderError, match=message) as raised:
        make_plan(config_file(LAYOUTS[0]), addresses, lease)
    assert "sesame" not in str(raised.value)


@pytest.mark.parametrize("layout", LAYOUTS, ids=map(str, range(len(LAYOUTS))))
@pytest.mark.parametrize("instances", [URLS[::-1], URLS[1:], ["redis://d"], {"west": "redis://d"}])
def test_step_from_another_node_applies_to_every_config_layout(layout: str, instances: object) -> None:
    """Nodes may order and name their servers differently."""
    step = {"instances": instances, "generation": 4, "previous": {"instances": {"old": "redis://e"}}}
    assert config_file(layout).with_step(step).step == step


def test_second_quorum_change_is_refused_while_first_is_in_progress() -> None:
    """Two joint steps of one generation would refuse each other."""
    with pytest.raises(LeaderError, match="--abort"):
        make_plan(config_file(LAYOUTS[-1]), lease="20s")


def test_addresses_may_be_separated_by_commas() -> None:
    """The plan is the same as for separate arguments."""
    current = config_file(LAYOUTS[0])
    expected = make_plan(current, URLS, None).configurations
    assert make_plan(current, [",".join(URLS)], None).configurations == expected
    assert make_plan(current, [f"{url}," for url in URLS], None).configurations == expected
