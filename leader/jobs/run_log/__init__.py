"""The long log of all runs, and the output of this node's runs. Nothing that decides a start reads them.

Read `service.py` first. Rows take this way:

    job histories -> recorder.py -> run_table.py <- copier.py <- peers.py <- other nodes

`day_table.py` keeps their daily totals, and `summarizer.py` reduces the last day of them for the web page.

Output goes from a guard through `routes.py` and `output_log.py` into `output_table.py`.
`deleter.py` removes it again.
"""
