"""`leader setup --install-service`: give an environment that pip has installed what the packages set up.

Read `installer.py` first. `environment.py` decides whether root may run the code, and `system_files.py` which
files outside the environment are written.
"""
