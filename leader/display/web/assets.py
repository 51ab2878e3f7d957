"""The web page's stylesheet and script, and the Content Security Policy that allows only these two."""

from base64 import b64encode
from hashlib import sha256
from pathlib import Path

# The files are read once, when the agent starts, and the page embeds them. An upgrade may replace or remove
# them while that agent still runs. If it read them for each request, it would combine the new script with its
# old markup, and the browser would block a script whose hash is not in `POLICY`.
STYLE = Path(__file__).with_name("page.css").read_text(encoding="utf-8")
SCRIPT = Path(__file__).with_name("page.js").read_text(encoding="utf-8")


def _digest(source: str) -> str:
    return b64encode(sha256(source.encode()).digest()).decode()


ASSETS_VERSION = _digest(STYLE + SCRIPT)
POLICY = (
    f"default-src 'none'; style-src 'sha256-{_digest(STYLE)}'; script-src 'sha256-{_digest(SCRIPT)}'; "
    "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
)
