"""Run `leader quorum` on a real node."""

from tests.support.node import Node, ProcessResult


def run(node: Node, *arguments: str) -> ProcessResult:
    """Run a command with the node's configuration file."""
    return node.run(*arguments, "--config", str(node.config), within_s=120)


def assert_refused(node: Node, message: str, *arguments: str) -> None:
    """Check that `leader quorum` fails with one sentence and leaves the file alone."""
    before = node.config.read_text()
    result = run(node, "quorum", *arguments)
    assert (result.code > 0, result.stderr.count("\n")) == (True, 1), result
    assert message in result.stderr
    assert node.config.read_text() == before
