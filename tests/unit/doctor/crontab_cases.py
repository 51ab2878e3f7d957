"""Crontabs that violate a rule, each paired with a similar valid one, and their fake hosts."""

from dataclasses import dataclass, replace

from leader.cli.crontabs import resolve_any_call, shell_syntax_error
from leader.jobs.crontab.dialects import BUSYBOX, CRONIE, DEBIAN, SYSTEMD
from leader.jobs.crontab.parser import CronHostEnvironment
from leader.jobs.crontab.resolve import resolve_line

PROGRAM = "/opt/leader/bin/leader"
FOLDERS = {"/usr/bin", "/usr/local/bin"}
USERS = {"root", "www-data"}


def finds(program: str, path: str) -> bool:
    """Return whether a program is found on a host with `leader` and `job` in two directories."""
    if "/" in program:
        return program in {PROGRAM, "/bin/bash", "/bin/sh"} or program.rpartition("/")[0] in FOLDERS
    return program in {"leader", "job"} and bool(FOLDERS & set(path.split(":")))


def syntax_error_if_sh_is_dash(shell: str, line: str) -> str:
    """Reject bash's process substitution for `sh`, even on a machine where that is bash."""
    if shell == "sh" and "<(" in line:
        return 'Syntax error: "(" unexpected'
    return shell_syntax_error(shell, line)


HOST = CronHostEnvironment(
    finds, USERS.__contains__, PROGRAM, DEBIAN, resolve_any_call, resolve_line, shell_syntax_error
)
BARE = replace(
    HOST, has_program=lambda program, path: program == PROGRAM or "/usr/local/bin" in path.split(":")
)
"""The same host without `leader` in cron's default PATH."""
HOST_WITH_LEADER_USER = replace(HOST, is_user=(USERS | {"leader"}).__contains__)
"""A host with a user named `leader`, as the agent's user may be."""


@dataclass(frozen=True)
class Case:
    """A rule, a crontab that violates it, and a similar one that does not."""

    code: str
    broken: str
    valid: str
    name: str = "stdin"
    host: CronHostEnvironment = HOST
    elections: tuple[str, ...] = ()


ONCE = "SHELL=/usr/bin/leader-once\n"
EVERY = "* * * * * "
CASES = [
    Case(
        "not-found", EVERY + "leader is-leader && job\n", EVERY + f"{PROGRAM} is-leader && job\n", host=BARE
    ),
    Case(
        "not-found",
        EVERY + "leader is-leader && leader run --timeout 9s -- job\nPATH=/usr/local/bin\n",
        'PATH = "/usr/local/bin:/bin" \n' + EVERY + "leader is-leader && leader run --timeout 9s -- job\n",
        host=BARE,
    ),
    Case(
        "not-found", EVERY + "/gone/leader is-leader && job\n", EVERY + "/usr/bin/leader is-leader && job\n"
    ),
    Case(
        "percent",
        EVERY + "leader is-leader && job $(date +%F)\n",
        EVERY + r"leader is-leader && job +\%F" + "\n",
    ),
    Case(
        "percent",
        EVERY + "job '%F' && leader is-leader && job\n",
        EVERY + "date +%F; x\n@daily leader jobs\n",
    ),
    Case(
        "run-unbounded", EVERY + "leader run -- job --timeout 1\n", EVERY + "leader run --timeout=5s -- job\n"
    ),
    Case("run-unbounded", "@daily leader run -- job\n", "@reboot leader run --forever -- job\n"),
    Case(
        "unknown-command",
        EVERY + "leader is-leadr && job >x\n",
        EVERY + "leader is-leader && chown leader file\n@reboot leader agent\n@daily leader $ASKED\n",
    ),
    Case(
        "unknown-command",
        EVERY + "root if ! A=1 /usr/bin/leader onec a -- job; then b; fi\n",
        EVERY + "leader leader is-leader && sudo -u leader job\n",
        name="/etc/cron.d/jobs",
        host=HOST_WITH_LEADER_USER,
    ),
    Case("unknown-command", EVERY + "leader guard job\n", EVERY + "leader --version\n"),
    Case(
        "schedule",
        "* * * * leader is-leader && job\n",
        "A = 5 *\n# 5 *\n\n@daily leader is-leader && a\n0 6 * jan-Mar Mon,thu leader once a -- b %c\n",
    ),
    Case(
        "schedule",
        "*/5 * * * root /usr/bin/leader is-leader && job\n",
        "*/5 * * * * root /usr/bin/leader is-leader && job\n@daily root leader is-leader && job\n",
        name="/etc/cron.d/jobs",
    ),
    Case(
        "schedule",
        EVERY + "leader is-leader && job\n0 6 * monitor\n",
        EVERY + "leader is-leader && job\n1 5 2 * * monitor\n",
    ),
    Case("no-command", EVERY + "leader once a job >>x\n", EVERY + "leader once a -- job\n"),
    Case("no-command", EVERY + "leader run --timeout 9s job >>x\n", EVERY + "leader is-leader a && job\n"),
    Case("no-command", EVERY + "leader fence f job\n", EVERY + "leader fence f -- job\n"),
    Case("guard-not-joined", EVERY + "leader is-leader; job\n", EVERY + "leader is-leader && job\n"),
    Case("guard-not-joined", EVERY + "leader is-leader|job\n", EVERY + "leader is-leader || exit 0; job\n"),
    Case(
        "guard-not-joined",
        EVERY + "leader is-leader batch --for 9s & job\n",
        EVERY + "if leader is-leader; then job; fi\n",
    ),
    Case(
        "guard-not-joined", EVERY + "leader is-leader; job\n", EVERY + "leader is-leader; [ $? = 0 ] && job\n"
    ),
    Case(
        "guard-ends",
        EVERY + "leader is-leader && job; job2\n",
        EVERY + "leader is-leader && { job; job2; }\n",
    ),
    Case(
        "guard-ends", EVERY + "leader is-leader && (a; b); c\n", EVERY + "leader is-leader && (a; b) | c;\n"
    ),
    Case("guard-ends", EVERY + "leader is-leader && a || b &\n", EVERY + "leader is-leader && a || true\n"),
    Case(
        "guard-ends",
        EVERY + "leader is-leader && a & b\n",
        EVERY + "leader is-leader && find -exec a {} \\;\n",
    ),
    Case(
        "guard-ends",
        EVERY + "leader is-leader && echo 'a;b' ; b\n",
        EVERY + "leader is-leader && echo 'a;b' \";\" && b; leader is-leader x && c\n",
    ),
    Case("gap", "*/5 * * * * leader once a --gap 5m -- job\n", "*/5 * * * * leader once a --gap 4m -- job\n"),
    Case("gap", "@hourly leader once a --gap=2h -- job\n", "@reboot leader once a --gap=2h -- job\n"),
    Case("gap", "0,10 6 * * * leader once a --gap 15m -- job\n", "0 6 1 * * leader once a --gap 2d -- job\n"),
    Case(
        "same-job",
        EVERY + "leader once a -- job\n@daily leader once --gap 1m a -- job2\n",
        EVERY + "leader once a -- job\n@daily leader once b -- leader once a\n",
    ),
    Case(
        "election",
        EVERY + "leader once a --election batsh -- job\n",
        EVERY + "leader once a -- job\n" + EVERY + "leader is-leader batch && leader status --timeout 2s\n",
        elections=("batch", "default"),
    ),
    Case(
        "election",
        EVERY + "leader is-leader x && job\n",
        EVERY + "leader is-leader $X\n",
        elections=("batch",),
    ),
    Case(
        "election", EVERY + "leader run -- job\n", EVERY + "leader run batch -- job\n", elections=("batch",)
    ),
    Case(
        "zone-ignored",
        "CRON_TZ=UTC\n@daily leader once a -- job\n",
        "MY_TZ=UTC\n@daily leader once a -- job\n",
    ),
    Case("no-newline", EVERY + "leader is-leader && job", EVERY + "leader is-leader && job\n"),
    Case(
        "path-unexpanded",
        "PATH=$PATH:/usr/local/bin\n" + EVERY + "leader is-leader && job\n",
        "PATH=/usr/bin:/bin\nX=$PATH\n" + EVERY + "leader is-leader && job\n",
    ),
    Case(
        "unguarded",
        EVERY + "leader is-leader && job\n\t@daily\tjob2\n",
        EVERY + "leader is-leader && job\n# @daily job2\n\n  \n@daily leader once a -- job2\n",
    ),
    Case("mailed", EVERY + "leader is-leader && job\n", EVERY + "leader is-leader && job >/dev/null 2>&1\n"),
    Case(
        "mailed", EVERY + "leader is-leader && job 2>x\n", 'MAILTO=""\n' + EVERY + "leader is-leader && job\n"
    ),
    Case(
        "mailed",
        "MAILTO=me\n" + EVERY + "leader run --timeout 9s -- job\n",
        EVERY + "leader is-leader && job | mail -s x me\n",
    ),
    Case("mailed", EVERY + "leader is-leader && { a; }\n", EVERY + "leader is-leader && { a; b; } >>log\n"),
    Case(
        "user-missing",
        EVERY + "leader is-leader && job\n",
        EVERY + "root leader is-leader && job\n",
        name="/etc/cron.d/jobs",
    ),
    Case(
        "user-missing",
        EVERY + "/usr/bin/leader is-leader && job\n",
        "\t*/5 * * * *\twww-data\tleader is-leader && job\n",
        name="/etc/crontab",
    ),
    Case(
        "user-missing",
        EVERY + "root leader is-leader && job\n@daily job -x\n",
        EVERY + "root leader is-leader && job\n@daily root job -x\n",
        name="/etc/crontab",
    ),
    Case(
        "user-missing",
        EVERY + "leader is-leader && job\n",
        EVERY + "leader leader is-leader && job\n",
        name="/etc/crontab",
        host=HOST_WITH_LEADER_USER,
    ),
    Case(
        "user-missing",
        EVERY + "root leader is-leader && a\n@daily job -x\n",
        EVERY + "leader is-leader && a\n@daily job -x\n",
        name="jobs",
        host=HOST_WITH_LEADER_USER,
    ),
    Case("guard-ends", EVERY + "leader is-leader && a; (b)\n", EVERY + "(leader is-leader && a) ; (b; c)\n"),
    Case(
        "guard-ends",
        EVERY + "(leader is-leader && a; b)\n",
        EVERY + "leader is-leader && for i in 1 2; do a; done\n",
    ),
    Case(
        "election",
        EVERY + "leader is-leader 2>batch x && job\n",
        EVERY + "leader is-leader 2>err batch && job\n",
        elections=("batch",),
    ),
    Case(
        "same-job",
        EVERY + "leader once a -- job; leader once b -- job\n@daily leader once b -- job\n",
        EVERY + "leader is-leader batch && job\n@daily leader is-leader batch && leader once batch -- job\n",
    ),
    Case("user-extra", EVERY + "root leader is-leader && job\n", EVERY + "job leader is-leader && job\n"),
    Case(
        "too-long",
        EVERY + "leader is-leader && job\n@daily " + "x" * 999 + "\n",
        EVERY + "leader is-leader && job\n@daily " + "x" * 998 + "\n",
    ),
    Case(
        "user-unknown",
        EVERY + "www-dta leader is-leader && job\n",
        EVERY + "www-data leader is-leader && job\n",
        name="/etc/cron.d/jobs",
    ),
    Case(
        "user-missing",
        EVERY + "root leader is-leader && a\n" + EVERY + "job && leader is-leader && b\n",
        EVERY + "leader is-leader && a\n" + EVERY + "job && leader is-leader && b\n",
        name="jobs",
    ),
    Case("refused", EVERY + "leader once a --gap 30M -- job\n", EVERY + "leader once a --gap 30s -- job\n"),
    Case(
        "refused", EVERY + "leader is-leader --quiet && job\n", EVERY + "leader is-leader --for 5s && job\n"
    ),
    Case("refused", EVERY + "leader run --timeout 10 -- job\n", EVERY + "leader run --timeout $T -- job\n"),
    Case(
        "refused",
        EVERY + "leader once a:b -- job\n",
        EVERY + "chown leader run\n@daily leader once a -- job\n",
    ),
    Case(
        "refused",
        EVERY + "leader once a -- cd /srv && job\n",
        EVERY + "leader once a -- sh -c 'cd /srv; job'\n",
    ),
    Case("refused", EVERY + "leader once a -- A='1 2' job\n", EVERY + "leader once a -- env A='1 2' job\n"),
    Case(
        "refused", EVERY + "leader wait --timeout 10 && job\n", EVERY + "leader wait --timeout 10s && job\n"
    ),
    Case("refused", ONCE + EVERY + "LEADER_OVERLAP=no job\n", ONCE + EVERY + "LEADER_OVERLAP=skip job\n"),
    Case(
        "refused",
        "LEADER_SHELL=bash\n" + ONCE + EVERY + "job\n",
        "LEADER_SHELL=/bin/bash\n" + ONCE + EVERY + "job\n",
    ),
    Case(
        "guard-ends", EVERY + "leader once a -- job && curl x\n", EVERY + "leader once a -- job || curl x\n"
    ),
    Case(
        "guard-ends",
        EVERY + "leader once a -- job 'b' | mail me\n",
        EVERY + "leader once a -- job | logger\n",
    ),
    Case(
        "guard-ends",
        EVERY + "leader run --timeout 9s -- a; b\n",
        EVERY + "leader run --timeout 9s -- a && b\n",
    ),
    Case(
        "guard-ends",
        EVERY + 'bash -lc "leader is-leader && a; b"\n',
        EVERY + "bash -lc 'leader is-leader && { a; b; }'\n",
    ),
    Case(
        "guard-ends",
        EVERY + 'bash --login -c "leader is-leader && a; b"\n',
        EVERY + "bash --login -c 'leader is-leader && { a; b; }'\n",
    ),
    Case(
        "guard-ends",
        EVERY + "leader is-leader && if a; then b; fi; c\n",
        EVERY + "if leader is-leader; then b; fi; c\n",
    ),
    Case(
        "guard-not-joined",
        EVERY + "leader is-leader &>/dev/null && job\n",
        "SHELL=/bin/bash\n" + EVERY + "leader is-leader &>/dev/null && job\n",
    ),
    Case("refused", EVERY + "leader once a -- A=$B job\n", EVERY + "leader once a -- $B job\n"),
    Case("syntax", EVERY + "leader once a -- (b; c)\n", EVERY + "leader once a -c '(b; c)'\n"),
    Case("syntax", EVERY + "leader is-leader &&\n", EVERY + "leader is-leader && f() { job; }; f\n"),
    Case(
        "character", EVERY + "leader is-leader &&\u00a0job\n", EVERY + "leader is-leader && job 'a\u00a0b'\n"
    ),
    Case(
        "character",
        EVERY + "leader is-leader &amp;&amp; job\n",
        EVERY + "leader is-leader && job 'a&amp;b'\n",
    ),
    Case(
        "character",
        "*\u00a0* * * * leader is-leader && job >x\n",
        "# \u00a0\n" + EVERY + "leader is-leader && job\n",
    ),
    Case("schedule", "60 * * * * leader is-leader && job\n", "59 * * * * leader is-leader && job\n"),
    Case("schedule", "5#3 * * * * leader is-leader && job\n", "5 * * * * leader is-leader && job # 3\n"),
    Case("schedule", "0 0 3 * * ? leader is-leader && job\n", "0 3 * * * leader is-leader && job ?\n"),
    Case("never", "0 6 * * fri-mon leader is-leader && job\n", "0 6 * * fri-sat leader is-leader && job\n"),
    Case("unreadable", "export A=1\n" + EVERY + "leader jobs\n", "A='1'\n" + EVERY + "leader jobs\n"),
    Case("unreadable", "MAILTO=\n" + EVERY + "leader jobs\n", 'MAILTO=""\n' + EVERY + "leader jobs\n"),
    Case("unreadable", EVERY + "leader is-leader && \\\n job\n", EVERY + "leader is-leader && job \\ a\n"),
    Case(
        "unreadable",
        EVERY + "leader is-leader &&\n job\n",
        EVERY + "leader is-leader && \\\n job\nMAILTO=\nA=1\n",
        host=replace(HOST, cron=BUSYBOX),
    ),
    Case(
        "reboot",
        "@reboot leader is-leader && job\n",
        "@reboot leader run -- job\n@reboot sleep 9; leader is-leader\n",
    ),
    Case(
        "minutes", "0~59 3 * * * leader once a -- job\n", "0~59 3 * * * job\n0 3 * * * leader once a -- job\n"
    ),
    Case(
        "minutes",
        "RANDOM_DELAY=9\n" + EVERY + "leader once a -- job\n",
        "RANDOM_DELAY=0\n" + EVERY + "leader once a -- job\n",
        host=replace(HOST, cron=CRONIE),
    ),
    Case(
        "same-job",
        "30 6 * * * leader once a -- b\n*/5 * * * * leader once a -- c\n",
        "30 6 * * * leader once a -- b\n0 18 * * * leader once a -- b\n",
    ),
    Case(
        "same-job",
        ONCE + "T=a\n" + EVERY + "job\nT=b\n" + EVERY + "job\n",
        ONCE + "T=a\n" + EVERY + "job\nT=b\n" + EVERY + "LEADER_JOB=b job\n",
    ),
    Case("shell", "SHELL=bash\n" + EVERY + "leader jobs\n", "SHELL=/bin/bash\n" + EVERY + "leader jobs\n"),
    Case(
        "shell",
        "SHELL=/bin/bash # x\n" + EVERY + "leader jobs\n",
        "SHELL = '/bin/bash'\n" + EVERY + "leader jobs\n",
    ),
    Case("shell", "SHELL=/opt/leader-once\n" + EVERY + "job\n", ONCE + EVERY + "job\n"),
    Case(
        "shell-unfit",
        ONCE + EVERY + "job\n",
        EVERY + "leader once a -c 'b; c'\n",
        host=replace(HOST, cron=SYSTEMD),
    ),
    Case(
        "shell-unfit",
        ONCE + "1 5 a job\n",
        "SHELL=/bin/sh\n1 5 a leader is-leader && job\n",
        name="/etc/anacrontab",
    ),
    Case(
        "syntax",
        ONCE + EVERY + "job <(job)\n",
        ONCE
        + EVERY
        + "LEADER_SHELL=/bin/bash; job <(job)\nLEADER_SHELL=/bin/bash\n"
        + EVERY
        + "job <(job)\n",
        host=replace(HOST, check_syntax=syntax_error_if_sh_is_dash),
    ),
    Case(
        "syntax",
        ONCE + EVERY + "LEADER_JOB=a LEADER_OVERLAP=skip for i in 1 2; do job; done\n",
        ONCE + EVERY + "LEADER_JOB=a; for i in 1 2; do job; done\n" + EVERY + "LEADER_JOB=b job for x\n",
    ),
    Case(
        "syntax",
        ONCE + EVERY + "LEADER_SHELL=/bin/bash [[ a = a ]] && job\n",
        ONCE + EVERY + "LEADER_SHELL=/bin/bash [ a = a ] && job\n",
    ),
    Case(
        "refused", ONCE + EVERY + "LEADER_SHELL=/bin/bsh job\n", ONCE + EVERY + "LEADER_SHELL=/bin/sh job\n"
    ),
    Case(
        "refused",
        EVERY + 'leader once a -- "cd /srv && job" >>log\n',
        EVERY + 'leader once a -- "/srv/a program" >>log\n',
    ),
    Case(
        "syntax",
        EVERY + 'leader once a -c "if job; then job"\n',
        EVERY + 'leader once a -c "if job; then job; fi"\n' + EVERY + "bash -c 'leader jobs <(job)'\n",
        host=replace(HOST, check_syntax=shell_syntax_error),
    ),
    Case(
        "user-missing",
        EVERY + "nowhere --all; leader jobs\n",
        EVERY + "root nowhere --all; leader jobs\n",
        name="/etc/cron.d/jobs",
    ),
    Case("refused", EVERY + "leader once a -c ''\n", EVERY + 'leader once a -c "$LINE"\n'),
    Case(
        "setting-ignored",
        "LEADER_JOB=a\n" + ONCE + EVERY + "job\n",
        "LEADER_JOB=a\n" + EVERY + "leader is-leader && job\n",
    ),
    Case(
        "election",
        ONCE + EVERY + "LEADER_ELECTION=batsh job\n",
        "LEADER_ELECTION=batch\n"
        + ONCE
        + EVERY
        + "job\n"
        + EVERY
        + "leader once a --election batch -- job\n",
        elections=("batch",),
    ),
    Case(
        "socket",
        ONCE + EVERY + "job\n",
        ONCE + "LEADER_SOCKET=/srv/leader.sock\n" + EVERY + "job\n",
        host=replace(HOST, socket="/srv/leader.sock"),
    ),
    Case(
        "socket",
        "LEADER_RUNTIME_DIR=/srv\n" + EVERY + "leader is-leader && job\n",
        EVERY + "LEADER_SOCKET=/srv/leader.sock leader is-leader && job\n",
        host=replace(HOST, socket="/srv/leader.sock", cron=BUSYBOX),
    ),
    Case(
        "every-node",
        ONCE + EVERY + "job $(hostname)\n",
        ONCE
        + EVERY
        + "job --hostname=db /etc/hostname.d /srv/logrotate/job\n"
        + EVERY
        + "job --hostname db\n",
    ),
    Case(
        "unguarded",
        EVERY + 'leader jobs; test "$(leader jobs)" && job\n',
        EVERY + 'test "$(leader is-leader; echo $?)" = 0 && job\n',
    ),
    Case("unguarded", EVERY + "leader jobs; job\n", EVERY + "/usr/bin/leader-once -c 'job; job'\n"),
    Case(
        "syntax",
        EVERY + "leader once a -- bash -c 'if job; then'\n",
        EVERY + "leader once a -- bash -c 'job <(job)'\n",
        host=replace(HOST, check_syntax=shell_syntax_error),
    ),
    Case(
        "setting-ignored",
        ONCE + EVERY + "cd /srv && LEADER_OVERLAP=skip job\n",
        ONCE + EVERY + "LEADER_JOB=a; LEADER_SHELL=/bin/sh; cd /srv && A=1 job LEADER_JOB=b job\n",
    ),
    Case(
        "guard-ends",
        EVERY + "leader once a -c 'cd /srv && job' && curl 'x' && job2\n",
        EVERY + "leader once a -c 'cd /srv && job && curl x && job2'\n",
    ),
    Case("every-node", ONCE + "@reboot job\n", ONCE + "@daily job\n"),
    Case(
        "every-node",
        ONCE + EVERY + "root job\n",
        EVERY + "root job\n" + EVERY + "root leader jobs\n",
        name="/etc/crontab",
    ),
    Case(
        "setting-ignored",
        "LEADER_OVERLAP=skip\n" + ONCE + EVERY + "job\n",
        ONCE + EVERY + "LEADER_OVERLAP=skip job\n",
        host=replace(HOST, cron=BUSYBOX),
    ),
    Case(
        "user-refused",
        EVERY + "www-data leader once a -- job\n",
        EVERY + "www-data leader is-leader && job\n",
        name="/etc/cron.d/jobs",
        host=replace(HOST, may_claim="root".__eq__),
    ),
    Case(
        "user-refused",
        ONCE + EVERY + "job\n",
        ONCE + "@daily\tsudo job\n",
        name="/var/spool/cron/crontabs/www-data",
        host=replace(HOST, may_claim="root".__eq__),
    ),
    Case(
        "socket",
        EVERY + "leader is-leader && job\n",
        "LEADER_RUNTIME_DIR=/srv\n" + EVERY + "leader is-leader && job\n",
        host=replace(HOST, socket="/srv/leader.sock"),
    ),
    Case(
        "user-missing",
        EVERY + "cd /srv && leader is-leader && job\n",
        EVERY + "root cd /srv && leader jobs\n",
        name="/etc/crontab",
    ),
    Case(
        "not-found",
        EVERY + "leader jobs\n",
        EVERY + "~/bin/leader jobs\n" + EVERY + "export PATH=/x; leader jobs\n",
        host=BARE,
    ),
    Case(
        "not-found",
        EVERY + "leader jobs\n",
        EVERY + "cd /x && ./leader jobs\n" + EVERY + "$HOME/leader jobs\n",
        host=BARE,
    ),
    Case(
        "percent",
        EVERY + "leader is-leader && curl -w %{x} y\n",
        EVERY + "leader is-leader && mail -s Hi ops%Text%\n",
    ),
    Case(
        "percent",
        EVERY + "leader is-leader && job --to 50%\n",
        EVERY + "leader is-leader && job # half, 50% or so\n",
    ),
    Case("too-long", "\n" * 10_003 + EVERY + "leader jobs\n", "\n" * 10_002 + EVERY + "leader jobs\n"),
]
