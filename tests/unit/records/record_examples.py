"""Valid records, and the content of their file."""

from leader.records.model import SharedRecord


def record(key: str, version: int = 1) -> SharedRecord:
    """Build a valid record."""
    return SharedRecord.create(f"notes/{key}", version, '"text"', pinned=False)


def as_lines(*records: SharedRecord) -> str:
    """Return the file content for these records."""
    return "".join(f"{' '.join(each)}\n" for each in records)
