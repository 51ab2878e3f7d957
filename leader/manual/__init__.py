"""Man pages, generated from the command declarations, and the scripts for shell completion.

Run `python -m leader.manual man DIRECTORY` or `python -m leader.manual completions DIRECTORY`. A page
consists of the command's help and its chapter in this directory, if any. Chapters are Markdown, so that they
are also readable in the source tree.

Read `tree.py` first, which collects the declarations, then `pages.py`.
"""
