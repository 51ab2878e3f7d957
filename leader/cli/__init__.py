"""The command-line interface; `main.py` dispatches commands and handles all exceptions."""
