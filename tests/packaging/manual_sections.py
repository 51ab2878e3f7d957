"""The commands in a section of the manual."""

from tests.packaging.bare import readme_script
from tests.support.pages import blocks


def script_of(section: str) -> str:
    """Return the commands of a section."""
    (block,) = blocks("sh", section)
    return readme_script(block)
