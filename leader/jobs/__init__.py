"""The job layer: each scheduled run starts once, is recorded, and is made up for if it was lost.

Read `claims/tick_claim.py` first, which decides a start, then `history/store.py`. The election needs
none of this, and neither does a call of `leader is-leader` that only asks.
"""
