"""HTTP transport, limits and permissions of the agent's API. It knows no feature.

Features register their routes with `router.py`. Read that file first, then `server.py`.

HTTP is parsed with h11 to keep the agent small: aiohttp takes 17 MB more.
"""
