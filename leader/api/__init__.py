"""The client library for the agent's API: HTTP and JSON on a Unix socket.

A library block belongs to the process that entered it. In a forked child, its descriptors are replaced
instead of closed, because an inherited event loop may still refer to them. Commands share theirs on purpose.

When the leadership ends, the library notifies blocks and cancels tasks, since a thread cannot be stopped from
outside. A block that exits normally after the loss raises too, so that half-done work does not look finished.
`once` raises if no decision was possible, because None is easily ignored.

Read `client.py` first, then `operations.py`, which it shares with `async_client.py`. The guards use
`claims.py`, `run_reporting.py` and `lease_policy.py` too.
"""
