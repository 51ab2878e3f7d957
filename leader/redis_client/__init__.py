"""All code that talks to Redis. An instance is one Redis server of the quorum.

    beat.lua          the heartbeat script: all election records in one round trip
    jobs.lua          the script for job runs; run_digests.lua finds the jobs that have changed
    records.lua       the script for shared records; common.lua is prepended to every script
    wire.py           arguments and replies of beat.lua; jobs_wire.py does the same for jobs.lua
    endpoint.py       a server's address and credentials
    resolver.py       DNS lookups, isolated per server
    connection.py     the redis-py subclasses: no retries, limited reply size
    instance.py       the client for one server; factory.py builds clients from the configuration
    pubsub.py         subscriptions to record changes
    registry.py       the node registry; node_entry.py is the format of its entries
    problems.py       messages for connection failures; error_replies.py has those for error replies
    probe.py          diagnostics for `leader doctor`
    executable.py     lookup of the server executable
    embedded.py       local servers; dev.py shares them among `--dev` agents

Only `leader/election/rules` decides which votes count, and for how long.
"""
