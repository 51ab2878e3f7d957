"""Crontabs with unusual lines, on which the doctor is compared with real cron daemons."""

from itertools import product

FIELDS = (
    *("*", "0", "5", "05", "7", "8", "12", "24", "31", "32", "60", "999999999999", "+5", "1.5", "0x5", "%"),
    *(
        "*/5",
        "*/0",
        "*/",
        "5/10",
        "1-5",
        "5-1",
        "1-5/2",
        "1-64/30",
        "*-5",
        "5-",
        "5-x",
        "1-5/",
        "1-5/x",
        "1-5~",
    ),
    *(
        "fri",
        "FRI-MON",
        "Monday",
        "jan",
        "JAN-mar",
        "sat-sun",
        "0-7",
        "?",
        "L",
        "5L",
        "5#3",
        "0~59",
        "~",
        "-*/5",
    ),
    *("*,5", "1,,2", "1,", "*x", "**"),
)
NAMED_SCHEDULES = (
    "@daily",
    "@Daily",
    "@every 5m",
    "@reboot",
    "@hourly",
    "@",
    "@midnight",
    "@weekly",
    "@annually",
)
NAMES = ("X", "MAILTO", "'X'", '"X Y"', "X Y", "export X", "", "'X", "é", "A.B", "#X", "//X", "\ufeffX")
VALUES = ("", "a", "a b", '""', '"a"', "'a b' ", '"a" b', "'a", 'a"b', "a=b", "=", "a\r", "  ", "/a # b")
USERS = ("root", "www-data", "nobody-here", "*", "")
COMMANDS = ("true", "", "* x", "a % b", "\\", "x" * 998, "x" * 999)
VALID_LINE = "* * * * * root leader is-leader && true\n"
WHOLE_FILES = {
    "no newline": VALID_LINE[:-1],
    "a comment without newline": f"{VALID_LINE}# end",
    "blanks without newline": f"{VALID_LINE}  ",
    "an empty line of CR LF": f"{VALID_LINE}\r\n{VALID_LINE}",
    "a line that goes on": f"* * * * * root true && \\\n   true\n{VALID_LINE}",
    "many lines": "\n" * 10_002 + VALID_LINE,
    "too many lines": "\n" * 10_003 + VALID_LINE,
    "a merge": f"<<<<<<< HEAD\n{VALID_LINE}",
}


def crontabs() -> dict[str, str]:
    """Return crontabs by name, most with one unusual line and one valid line."""
    schedules = [" ".join(["*"] * at + [word] + ["*"] * (4 - at)) for at in range(5) for word in FIELDS]
    lines = [
        *(f"{schedule} root true" for schedule in schedules),
        *(
            f"{schedule}{user}"
            for schedule, user in product(NAMED_SCHEDULES, (" root true", "\troot", " true", "", " "))
        ),
        *(f"* * * * * {user} {command}" for user, command in product(USERS, COMMANDS)),
        *(f"{name}{sign}{value}" for name, sign, value in product(NAMES, ("=", " = ", " "), VALUES)),
    ]
    return {f"line-{at}": f"{line}\n{VALID_LINE}" for at, line in enumerate(lines)} | {
        name.replace(" ", "-"): text for name, text in WHOLE_FILES.items()
    }
