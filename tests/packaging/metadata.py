"""A mock of the EC2 metadata service, version 2, which requires a token.

    python tests/packaging/metadata.py PORT DIRECTORY

It serves the files in DIRECTORY, on loopback only.
Source: the EC2 user guide, "Use the Instance Metadata Service".
"""

import sys
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

TOKEN = "a-token"
TOKEN_PATH, DATA_PATH = "/latest/api/token", "/latest/meta-data/"


class Metadata(BaseHTTPRequestHandler):
    """The handler for token and metadata requests."""

    directory = Path()

    def do_PUT(self) -> None:
        """Issue a token if the request specifies a TTL."""
        is_good = self.path == TOKEN_PATH and "X-aws-ec2-metadata-token-ttl-seconds" in self.headers
        self._say(HTTPStatus.OK if is_good else HTTPStatus.BAD_REQUEST, TOKEN if is_good else "")

    def do_GET(self) -> None:
        """Serve a file, or list a directory, if the request has a valid token."""
        file = self.directory / self.path.removeprefix(DATA_PATH)
        if self.headers["X-aws-ec2-metadata-token"] != TOKEN:
            self._say(HTTPStatus.UNAUTHORIZED)
        elif not self.path.startswith(DATA_PATH) or not file.exists():
            self._say(HTTPStatus.NOT_FOUND)
        elif file.is_dir():
            self._say(HTTPStatus.OK, "\n".join(entry.name for entry in file.iterdir()))
        else:
            self._say(HTTPStatus.OK, file.read_text())

    def _say(self, status: HTTPStatus, text: str = "") -> None:
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())


if __name__ == "__main__":
    Metadata.directory = Path(sys.argv[2])
    HTTPServer(("127.0.0.1", int(sys.argv[1])), Metadata).serve_forever()
