"""The output of status, history, health and demo as pure functions of the read model, and the top screen.

Read `screen_data.py` first, then `table.py` and `status_screen.py`. `top/` is the live screen, and `web/` the
web page.
"""
