"""The job layer: each scheduled run starts once, is recorded, and is made up for if it was lost.

Read `claims/tick_claim.py` first, which decides a start, then `history/store.py`. The election and
`leader is-leader` need none of this.
"""
