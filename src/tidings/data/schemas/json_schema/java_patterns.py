"""Checks the syntax of regular expressions in schemas. Other registries compile them with Java.

Python's `re` lacks some of Java's syntax, so only patterns that are invalid in every dialect are
rejected.
"""

from tidings.data.schemas.parsed_schema import InvalidSchema


def check_pattern(pattern: str, where: str) -> None:
    """Check a regular expression's syntax.

    Raises:
        InvalidSchema: It has unbalanced brackets, or a quantifier with nothing to repeat.
    """
    problem = _problem(pattern)
    if problem:
        raise InvalidSchema(f"{where}: {problem} in the regular expression {pattern!r}")


def _problem(pattern: str) -> str:
    groups = classes = 0
    index = 0
    repeats_nothing = True
    while index < len(pattern):
        character = pattern[index]
        index += 1
        if character == "\\":
            if index == len(pattern):
                return "trailing backslash"
            if pattern[index] == "Q":
                end = pattern.find("\\E", index)
                index = len(pattern) if end < 0 else end + 1
            index += 1
        elif character == "[":
            classes += 1
            # A closing bracket at the start of a class is a literal.
            index += pattern.startswith("^", index)
            index += pattern.startswith("]", index)
        elif classes:
            if character == "]":
                classes -= 1
            continue
        elif character == "(":
            groups += 1
            index += pattern.startswith("?", index)
            repeats_nothing = True
            continue
        elif character == ")":
            groups -= 1
            if groups < 0:
                return "unmatched closing parenthesis"
        elif character in "*+?" and repeats_nothing:
            return f"{character!r} has nothing to repeat"
        repeats_nothing = character == "|"
    if classes:
        return "unclosed bracket"
    return "unclosed parenthesis" if groups else ""
