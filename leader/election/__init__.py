"""The election: which node leads. It imports only `base`, `errors`, `config` and `redis_client`.

Read `rules/__init__.py` first, then `rules/elector.py` and `beat.lua`. Safety rests on these files:

    rules/                 the decisions, as pure state machines (rules R1 to R10 in DESIGN.md)
    beat.lua               the compare-and-set on each Redis server
    wire.py, heartbeat.py  the script's arguments and replies; one call of it
    worker.py              one server's request queue; worker_group.py spans all servers
    driver.py              the execution of the rules' effects, in order
    configuration.py       the voters, and the settings that all nodes must agree on
    elector_factory.py     the electors' settings and saved state
    store.py               the term and holder files, written through slot_file.py
    leadership_status.py   the answer to `is-leader` over the socket
    lease_files.py         the same yes, as a file name
    shutdown.py            the jobs that a hand-over waits for; stop and reload
    freeze_detector.py     freezes and clock jumps that the monotonic clock may have missed

`eligibility.py` collects the reasons why a node may not lead, `notifications.py` speeds up hand-overs, and
`latency.py` keeps statistics. Other features come in through `HandoverPolicy`, `LeadershipHooks` and
`NodeRegistrySource`.
"""
