"""The files with the web page's stylesheet and script."""

import subprocess
import sys

LIST_OPENED_FILES = """
import sys
sys.addaudithook(lambda event, arguments: event == "open" and print(arguments[0]))
import leader.agent.service
"""


def test_agent_reads_stylesheet_and_script_at_startup() -> None:
    """An upgrade may replace or remove them before the first request for the page."""
    command = [sys.executable, "-c", LIST_OPENED_FILES]
    paths = subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    assert {"page.css", "page.js"} <= {path.rpartition("/")[2] for path in paths}
