"""Checks regular expressions of schemas, which other registries compile in Java.

Python lacks some of Java's syntax, so it cannot tell. What no language takes is refused here.
"""

from tidings.data.schemas.parsed import InvalidSchema


def check_pattern(pattern: str, where: str) -> None:
    """Refuse a regular expression whose brackets are not closed, or that repeats nothing.

    Raises:
        InvalidSchema: It is one of those.
    """
    problem = _problem(pattern)
    if problem:
        raise InvalidSchema(f"{where}: {problem} in the regular expression {pattern!r}")


def _problem(pattern: str) -> str:
    groups = classes = 0
    place = 0
    repeats_nothing = True
    while place < len(pattern):
        letter = pattern[place]
        place += 1
        if letter == "\\":
            if place == len(pattern):
                return "nothing follows the last backslash"
            if pattern[place] == "Q":
                end = pattern.find("\\E", place)
                place = len(pattern) if end < 0 else end + 1
            place += 1
        elif letter == "[":
            classes += 1
            # A bracket that is the first in a class belongs to it.
            place += pattern.startswith("^", place)
            place += pattern.startswith("]", place)
        elif classes:
            classes -= letter == "]"
            continue
        elif letter == "(":
            groups += 1
            place += pattern.startswith("?", place)
            repeats_nothing = True
            continue
        elif letter == ")":
            groups -= 1
            if groups < 0:
                return "a parenthesis is closed that was not opened"
        elif letter in "*+?" and repeats_nothing:
            return f"{letter!r} repeats nothing"
        repeats_nothing = letter == "|"
    if classes:
        return "a bracket is not closed"
    return "a parenthesis is not closed" if groups else ""
