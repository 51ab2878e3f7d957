"""The users of a virtual machine.

All files belong to the test's real user, whom the agent therefore trusts like root. The other users have IDs
that no real user has, so that they are unprivileged whoever runs the tests.
"""

import pwd

UIDS = {"root": 0, "www-data": 5_000_000, "nobody": 5_000_001}
UNPRIVILEGED_ACCOUNTS = [
    pwd.struct_passwd((name, "x", uid, uid, "", "/nonexistent", "/bin/sh"))
    for name, uid in UIDS.items()
    if name != "root"
]
