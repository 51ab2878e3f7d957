"""Whole agents, guards and commands in virtual time, on real Redis servers.

The clock stands still while anything works, and jumps to the next timer when all is idle. So a stall of the
test machine changes nothing, and no delay needs to be shortened. All programs share one Python process, and
the harness plays their operating system.

Read `cluster.py` and `machine.py` to write a test. The other files explain how it works:

    cron.py        a cron daemon with its own table, which shares no code with the scanner
    shell.py       the small shell that runs crontab lines
    users.py       the users that a line can have
    alerts.py      the receiver of the real alert commands
    network.py     the Redis servers, their clock, and links that can be cut
    process.py     a blocking program on the event loop, which can be frozen or killed
    loop.py        the event loop and its clock
    system.py      the replaced functions of the standard library
    stand_ins.py   the replaced parts of the product: those that fork, or read /proc
    supervision.py the same for the processes around a command that runs under a lease
    patches.py     how they are installed
    mutants.py     a bug in the running product, to show that a story detects it

Not covered: lease files, a command's own children, file permissions, TLS, DNS, and the loss of
unsynced writes. Hooks and alert commands are real processes, which take no virtual time.
"""
