"""Every detection of a lost run. Each detector covers a case that the others cannot see.

    file                    evidence                                       conclusion
    call_rules.py           a call saw no start, and the history has none  a `once` run was missed
    schedule_check.py       the schedules against the job histories        no node called a `once` run
    lease_check.py          minutes that no leader confirmed               `is-leader` runs may be lost
    gaps.py                 the lease renewals that this node saw          no node led for a period
    gaps.py                 the cron state of the previous leader          its cron had failed earlier
    cron_interruptions.py   the local cron's process ID and crontabs       the leader's cron was briefly out
    ignored_crontabs.py     the leader's inventory                         its cron ignored a file
    line_history.py         since when the cluster has had each line       a run was due before a file's date

Read `call_rules.py` first. `call_queue.py` does the I/O for calls, and `gap_observer.py` and `service.py`
that for `is-leader` runs. They are supervised with `job_history` and `cron_failover`, and the schedule check
with `alerts`. Older agents would not understand the failure of a new feature.

`unchecked_runs.py` tells the verdict whether a detector has yet to report. `is_leader_results.py` tells the
displays what became of each `is-leader` job's last run.
"""
