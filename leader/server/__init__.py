"""HTTP transport, limits and permissions of the agent's API. It knows no feature.

Features register their routes with `router.py`. Read that file first, then `server.py`.
"""
