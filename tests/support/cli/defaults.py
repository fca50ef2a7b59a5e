"""Default options of a helper that a test may override. `tidings` refuses two different values."""

from collections.abc import Iterable


def with_defaults(defaults: Iterable[str], options: Iterable[object]) -> list[str]:
    """Return the options, after those defaults that they do not name. A default is one word."""
    words = [*map(str, options)]
    given = {word.partition("=")[0].replace("--no-", "--", 1) for word in words}
    kept = [d for d in defaults if d.partition("=")[0].replace("--no-", "--", 1) not in given]
    return [*kept, *words]
