"""The options of the job commands: a minimal parser, and the options that are also crontab settings.

Loading the full CLI parser takes longer than starting a job. For the same reason this package avoids
dataclasses, typing, pathlib, contextlib and enum. It uses `_signal`, which is `signal` without the enums, and
`_collections_abc`, which is `collections.abc` without `collections`.
"""

from _collections_abc import Callable, Mapping

from leader.base.durations import DAY_MS, HOUR_MS, format_duration, parse_duration_ms
from leader.errors import UsageError
from leader.model.gap import DEFAULT_GAP_MS, MAX_GAP_MS

MAX_EXIT_CODE = 254
MAX_RETRIES = 100
MAX_ALERT_AFTER = 10
"""The number of results that a job's history keeps, and so can count."""
MAX_RETRY_DELAY_MS = HOUR_MS
MAX_CATCH_UP_MS = 31 * DAY_MS


class JobSetting:
    """A job setting that is both a crontab variable of `leader-once` and an option of `leader once`.

    The guard, the scanner and the doctor all read it through this class, so they accept the same values.
    `parse` converts a value, or raises ValueError. An absent or empty value selects `default`.
    """

    def __init__(self, variable: str, option: str, parse: "Callable[[str], int]", default: int = 0) -> None:
        self.variable, self.option, self.default = variable, option, default
        self._parse = parse

    def from_options(self, values: "Mapping[str, str]") -> int:
        """Return the setting's value, given the options of `leader once`.

        Raises:
            UsageError: the value is invalid.
        """
        return self.parse(values.get(self.option, ""), self.option)

    def parse(self, text: str, source: str) -> int:
        """Convert a value; `source` is the variable or option that an error message names.

        Raises:
            UsageError: the value is invalid.
        """
        try:
            return self._parse(text.strip()) if text.strip() else self.default
        except ValueError as error:
            raise UsageError(f"{source}: {error}") from None


def _parse_overlap(text: str) -> bool:
    if text.lower() not in ("allow", "skip"):
        raise ValueError(f"{text!r} is unknown: use allow or skip")
    return text.lower() == "skip"


def _parse_max_run(text: str) -> int:
    milliseconds = parse_duration_ms(text)
    if not milliseconds:  # it could mean "no limit" or "stop at once"
        raise ValueError('the limit must be longer than 0: for no limit, use the empty value ""')
    return milliseconds


def _number_parser(minimum: int, maximum: int) -> "Callable[[str], int]":
    def parse(text: str) -> int:
        digits = text.lstrip("0") or "0"
        if digits not in map(str, range(minimum, maximum + 1)):
            raise ValueError(f"{text!r} is not a number from {minimum} to {maximum}")
        return int(digits)

    return parse


def _duration_parser(max_ms: int) -> "Callable[[str], int]":
    def parse(text: str) -> int:
        milliseconds = parse_duration_ms(text)
        if milliseconds > max_ms:
            raise ValueError(f"{text!r} is too long: use at most {format_duration(max_ms)}")
        return milliseconds

    return parse


OVERLAP = JobSetting("LEADER_OVERLAP", "--overlap", _parse_overlap)
"""True if a run is skipped while the previous one is active."""
MAX_RUN = JobSetting("LEADER_MAX_RUN", "--max-run", _parse_max_run)
"""The time limit of each attempt in milliseconds; 0 means none."""
RETRIES = JobSetting("LEADER_RETRIES", "--retries", _number_parser(0, MAX_RETRIES))
"""The maximum number of attempts after the first."""
RETRY_DELAY = JobSetting("LEADER_RETRY_DELAY", "--retry-delay", _duration_parser(MAX_RETRY_DELAY_MS), 30_000)
"""The delay before the first retry in milliseconds."""
CATCH_UP = JobSetting("LEADER_CATCH_UP", "--catch-up", _duration_parser(MAX_CATCH_UP_MS))
"""How late a missed run may start, in milliseconds; 0 means never."""
GAP = JobSetting("LEADER_GAP", "--gap", _duration_parser(MAX_GAP_MS), DEFAULT_GAP_MS)
"""The time in milliseconds within which calls count as one run."""
ALERT_AFTER = JobSetting("LEADER_ALERT_AFTER", "--alert-after", _number_parser(1, MAX_ALERT_AFTER), 1)
"""How many runs in a row must fail before that is a problem."""
JOB_SETTINGS = (OVERLAP, MAX_RUN, RETRIES, RETRY_DELAY, CATCH_UP, GAP, ALERT_AFTER)


def retry_delays_ms(values: "Mapping[str, str]") -> list[int]:
    """Return the delay before each retry, given the options of `leader once`.

    Raises:
        UsageError: a value is invalid.
    """
    first_ms = RETRY_DELAY.from_options(values)
    return [min(first_ms << index, MAX_RETRY_DELAY_MS) for index in range(RETRIES.from_options(values))]


class ParsedArguments:
    """A parsed command line.

    `values` maps each given option to its value, which is "" for a flag. `positionals` holds the other
    arguments before `--`, and `command` holds the words after `--`.
    """

    def __init__(self) -> None:
        self.values: dict[str, str] = {}
        self.positionals: list[str] = []
        self.command: list[str] = []

    def milliseconds(self, option: str) -> int | None:
        """Return a duration option in milliseconds, or None if it is absent.

        Raises:
            UsageError: the value is not a duration.
        """
        return parse_duration_option(option, self.values.get(option))

    def exit_code(self, option: str, default: int) -> int:
        """Return an exit code option, or `default` if it is absent.

        Raises:
            UsageError: the value is not a valid exit code.
        """
        text = self.values.get(option, str(default))
        if text not in map(str, range(MAX_EXIT_CODE + 1)):
            raise UsageError(f"{option} is {text!r}: use a number from 0 to {MAX_EXIT_CODE}")
        return int(text)


def parse_job_arguments(
    arguments: list[str], with_value: tuple[str, ...], flags: tuple[str, ...]
) -> ParsedArguments | None:
    """Parse a command line that must include a job's command after `--` or `-c`.

    `with_value` lists the options that take a value, and `flags` lists the options that take none.
    Return None if help was requested.

    Raises:
        UsageError: an option is unknown, lacks a value or follows `--`, or the command is missing.
    """
    args = parse_arguments(arguments, with_value, flags, hint="; the command goes after --")
    if args is None:
        return None
    if "-c" in args.values:
        if args.command:
            raise UsageError("there are two commands: leave out -c, or the one after --")
        return args
    if not args.command:
        raise UsageError("no command is given: put it after --, as in: -- /usr/local/bin/report")
    first = args.command[0].partition("=")[0]
    if first in (*with_value, *flags):
        raise UsageError(f"{first} comes after --, where the command begins: put it before --")
    return args


def parse_arguments(
    arguments: list[str],
    with_value: tuple[str, ...],
    flags: tuple[str, ...],
    help_command: str = "--help",
    hint: str = "",
) -> ParsedArguments | None:
    """Parse options, positional arguments and any command after `--`; return None if help was requested.

    `with_value` lists the options that take a value, and `flags` lists the options that take none.
    `help_command` and `hint` are included in error messages.

    Raises:
        UsageError: an option is unknown or lacks a value.
    """
    args, remaining = ParsedArguments(), list(arguments)
    while remaining:
        argument = remaining.pop(0)
        name, equals, value = argument.partition("=")
        if argument == "--":
            args.command = remaining
            break
        if argument in ("-h", "--help"):
            return None
        if name in with_value:
            if not equals and remaining[:1] in ([], ["--"]):
                raise UsageError(f"{name} needs a value: see {help_command}")
            args.values[name] = value if equals else remaining.pop(0)
        elif argument in flags:
            args.values[argument] = ""
        elif name in flags:
            raise UsageError(f"{name} takes no value: leave out {value!r}")
        elif argument.startswith("-"):
            known = ", ".join(sorted((*with_value, *flags)))
            raise UsageError(f"there is no option {argument!r}: there are {known}{hint}")
        else:
            args.positionals.append(argument)
    return args


def parse_duration_option(option: str, text: str | None) -> int | None:
    """Parse an option's duration to milliseconds; return None if the option is absent.

    Raises:
        UsageError: the value is not a duration.
    """
    try:
        return None if text is None else parse_duration_ms(text)
    except ValueError as error:
        raise UsageError(f"{option}: {error}") from None
