"""`leader top`: a live, interactive view of the cluster as this node's agent sees it.

Read `app.py` first, then `model.py` for its data and `panes.py` for its rows.
"""
