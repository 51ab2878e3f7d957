"""The HTTP server of the agent, on its Unix socket and its optional TCP port."""
