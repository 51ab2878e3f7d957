"""The commands that run jobs under a leadership: `run`, `once` and `fence`.

Read `run.py` first, then `once.py` or `service.py`; `fence.py` is independent. To start quickly, this package
does not import asyncio, typer or redis.
"""
