"""A local demo cluster: three agents, real Redis servers, scheduled jobs, and injected faults.

Read `stage.py` first, which starts and stops the cluster. `chapters.py` defines the faults and expected
outcomes, and `live.py` runs the chapters. Nothing is simulated: agents, servers and jobs are processes,
signalled by process id.
"""
