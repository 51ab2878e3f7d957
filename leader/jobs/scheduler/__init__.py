"""`leader cron`: a container's main process, which runs the agent and acts as its cron.

It is only a cron. Every replica calls every due line, and the line's guard asks the agent. So the scheduler
knows nothing about leadership, and the agent still starts no job.

Read `timetable.py` first, then `service.py`.

No existing cron fits: Debian's and BusyBox's need root, and supercronic would add a dialect and a binary that
Debian lacks. The scheduler does not supervise the application, or a fault of ours would stop a web server.
"""
