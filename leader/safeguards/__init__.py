"""The state of the safeguards: whether each would work if it were needed now, and if not, why.

This package only displays. The few faults that also raise a warning and an alert are in `leader.alerts`.
"""
