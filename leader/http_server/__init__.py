"""HTTP transport, limits and permissions of the agent's API. It knows no feature.

Read `router.py` first, with which features register their routes, then `server.py`.

HTTP is parsed with h11 to keep the agent small: aiohttp takes 17 MB more.
"""
