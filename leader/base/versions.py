"""Compare the versions that nodes report."""


def is_same_version(first: str, second: str) -> bool:
    """Return whether two versions are equal, as far as they tell.

    A build appends its commit's time to the release number, as in `1.2.0.post20300131235959`. A source
    without git's data has only `1.2.0`, which may be any build of that release.
    """
    return first == second or first.startswith(f"{second}.post") or second.startswith(f"{first}.post")
