"""Find out whether SELinux enforces its policy on this machine."""

from pathlib import Path

ENFORCE_FILE = Path("/sys/fs/selinux/enforce")


def is_selinux_enforcing() -> bool:
    """Return whether SELinux may deny an access. It does not if it is off or permissive."""
    try:
        return ENFORCE_FILE.read_bytes().strip() == b"1"
    except PermissionError:
        return True  # the file's mode lets everyone read it, but a policy may hide it from a cron job
    except OSError:
        return False
