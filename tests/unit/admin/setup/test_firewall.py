"""The firewall advice opens the port only to the cluster's machines."""

import pytest

from leader.admin.setup import firewall

RICH_RULE = "firewall-cmd --permanent --add-rich-rule='rule family={} port port=7380 protocol=tcp accept'"
RULES = {
    "firewall-cmd": [
        RICH_RULE.format("ipv4 source address=10.0.0.12"),
        RICH_RULE.format("ipv6 source address=2001:db8::13"),
    ],
    "ufw": [
        "ufw allow from 10.0.0.12 to any port 7380 proto tcp",
        "ufw allow from 2001:db8::13 to any port 7380 proto tcp",
    ],
    "nft": ["ip saddr 10.0.0.12 tcp dport 7380 accept", "ip6 saddr 2001:db8::13 tcp dport 7380 accept"],
    "iptables": [
        "iptables -I INPUT -s 10.0.0.12 -p tcp --dport 7380 -j ACCEPT",
        "ip6tables -I INPUT -s 2001:db8::13 -p tcp --dport 7380 -j ACCEPT",
    ],
}


def advised_rules(monkeypatch, program, hosts):
    """Return the rules that are advised on a machine with this firewall program."""
    monkeypatch.setattr(firewall.shutil, "which", lambda name: name == program)
    return [line.strip() for line in firewall.firewall_advice(hosts).splitlines() if line.startswith(" ")]


@pytest.mark.parametrize("program", firewall.FIREWALLS)
def test_each_rule_admits_one_address(monkeypatch, program):
    """An address that is listed twice gets one rule."""
    assert advised_rules(monkeypatch, program, ["10.0.0.12", "2001:db8::13", "10.0.0.12"]) == RULES[program]


def test_host_name_gets_a_rule_for_each_of_its_addresses(monkeypatch):
    """Most firewalls accept no names."""
    monkeypatch.setattr(firewall, "resolve_host", {"web2": ["10.0.0.12", "2001:db8::13"]}.get)
    assert advised_rules(monkeypatch, "ufw", ["web2"]) == RULES["ufw"]


def test_single_server_gets_a_rule_with_a_placeholder(monkeypatch):
    """The addresses of the nodes that will join are unknown."""
    assert advised_rules(monkeypatch, "ufw", []) == ["ufw allow from ADDRESS to any port 7380 proto tcp"]


def test_machine_without_a_firewall_gets_no_rule(monkeypatch):
    """It is only told the port."""
    assert advised_rules(monkeypatch, "", ["10.0.0.12"]) == []
