"""The number of jobs that a cluster supports. Every limit on the path of a job is derived from `MAX_LINES`.

`tests/unit/test_capacity.py` checks that the limits agree, including those that are counted in bytes.
"""

MAX_LINES = 2000
"""The guarded crontab lines that the scanner accepts on one node. Released agents reject any more."""

MAX_JOBS = 2 * MAX_LINES
"""The jobs that the claims and the history contain: every line, and as many jobs that are in no crontab."""

MAX_SHARED_RECORDS = 16 * MAX_JOBS
"""An upper bound on the shared records of all tables together."""
