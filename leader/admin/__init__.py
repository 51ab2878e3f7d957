"""The commands that create or change a cluster, and the demo.

Read `setup/cluster.py` first, then `reconfigure/plan.py`.
"""
