"""A guard of 0.8 or older that was waiting during the upgrade imports these names from here."""

from leader.guards.output_log import RunOutputLog

__all__ = ["RunOutputLog"]
