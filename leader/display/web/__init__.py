"""The read-only web page at `GET /`, as pure functions of the read model. It shows no commands or output.

The page sends no requests to Redis. A tunnel to the socket gives the browser an administrator's permissions,
so the server refuses a POST with an `Origin` header.

It refreshes with a script, which is allowed by its hash. A reload during a restart of the agent would end on
the browser's error page.

Read `page.py` first, then `overview.py` and `cluster_section.py`.
`agent/page_route.py` collects their data.
"""
