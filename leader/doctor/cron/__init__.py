"""The lint rules for crontabs, which the doctor, the agent's scan and `leader cron` share.

Read `lint.py` first, which runs the `*_rules.py`. Each rule yields the `CrontabFinding` of `finding.py`.
"""
