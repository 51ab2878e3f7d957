"""The reference and the man pages, generated from the command declarations, and the completion scripts.

Run `python -m leader.manual man DIRECTORY`, or `reference` or `completions` instead of `man`. A command's
page consists of its help and its chapter in `chapters/`. The manual's other pages are written in `guide/`.

Read `tree.py` first, which collects the declarations, then `pages.py`.
"""
