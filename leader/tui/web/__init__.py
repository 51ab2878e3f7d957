"""The read-only web page at `GET /`, as pure functions of the read model. It shows no commands or output."""
