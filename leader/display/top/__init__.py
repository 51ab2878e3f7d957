"""`leader top`: a live, interactive view of the cluster as this node's agent sees it.

Read `app.py` first for the keys, `following.py` for the requests, `model.py` for the data and
`main_view.py` for the screen.
"""
