"""The rules that turn the cluster's state into problems and the state of the safeguards.

Every screen and every alert uses them. Read `kinds.py` first, then `model.py` and `problem_rules.py`.
"""
