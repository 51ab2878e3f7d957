"""`leader top`: a live, interactive view of the cluster as this node's agent sees it.

Read `app.py` first for the keys, then `model.py` for the data and `main_view.py` for the screen.
"""
