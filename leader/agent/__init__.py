"""The agent, which performs the protocol's I/O. Start with `agent.py`, then `election_driver.py`."""
