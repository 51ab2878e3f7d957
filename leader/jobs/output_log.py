"""The path of `guards/output_log.py` up to 0.8. Delete it in 0.11.

A guard that is waiting during the upgrade imports it afterwards, and would otherwise store no output.
"""

from leader.guards.output_log import RunOutputLog

__all__ = ["RunOutputLog"]
