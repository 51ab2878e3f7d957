"""The lease of the benchmarks' agents and of their peers, unless a step studies the lease itself."""

from leader.admin.setup.files import DEFAULT_LEASE
from leader.base.durations import parse_duration_ms

LEASE = DEFAULT_LEASE
"""The lease that `leader setup` writes, as a configuration value."""
LEASE_S = parse_duration_ms(LEASE) // 1000
