"""The connection to one Redis server. It sends scripts and commands for the features, but knows none of them.

    client.py         script calls, exchanges and subscriptions, with timeouts and no retries
    factory.py        one client per configured server; fanout.py sends one request to all of them
    script.py         Lua scripts; common.lua is prepended to each
    keyspace.py       the names of a cluster's keys and channels
    endpoint.py       a server's address and credentials
    resolver.py       DNS lookups, isolated per server
    name_follower.py  leaving a cluster's only server when its host name has moved
    connector.py      connecting in the background, and replacing a dead connection; backoff.py has the delays
    tls_contexts.py   the cached TLS context
    paging.py         page sizes that adapt to the link
    connection.py     the redis-py subclasses: pipelined requests, no retries, limited reply size
    pubsub.py         the reconnecting subscriber
    failures.py       messages for connection failures; error_replies.py has those for error replies
    executable.py     lookup of the server executable

Read `client.py` first. Each feature keeps its requests beside its script, as `leader/election/heartbeat.py`
does. Only `leader/election/rules` decides which votes count, and for how long.

`error_replies.py` lists the commands that the ACL must allow. Servers log each denial, and
`tests/integration/test_acl.py` uses that log to show that the permissions are minimal. `PING` and
`CLIENT SETNAME` are allowed only because their denials would fill it.
"""
