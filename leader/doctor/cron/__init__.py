"""The lint rules for crontabs, which the doctor, the agent's scan and `leader cron` share.

Read `rule.py` first, which declares a rule. `lint.py` runs those of the `*_rules.py`.
"""
