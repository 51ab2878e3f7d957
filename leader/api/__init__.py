"""The client library for the agent's API: HTTP and JSON on a Unix socket."""
