"""Parsing of the TOML file and the environment into an immutable `Config`.

Read `model.py` first, which declares the keys, then `load.py`. There, `load` reads both, and `from_document`
accepts an in-memory document (for `--dev`). Both report all errors at once. Nothing here opens a connection:
the agent and `leader doctor` check the servers.
"""
