"""Parses JAAS, the login configuration format of Kafka's clients and brokers."""

import re
from typing import NamedTuple

from tidings.errors import InvalidRequest

_DOUBLE_QUOTED = r'"((?:[^"\\]|\\.)*)"'
_SINGLE_QUOTED = r"'((?:[^'\\]|\\.)*)'"
_OPTION = re.compile(
    rf"""(?<![\w.$@-])([\w.$@-]+)\s*=\s*(?:{_DOUBLE_QUOTED}|{_SINGLE_QUOTED}|([^\s;"']+))""",
    re.DOTALL,
)
_ESCAPE = re.compile(r"\\(.)", re.DOTALL)
_TOKEN = re.compile(
    rf"""{_DOUBLE_QUOTED}|{_SINGLE_QUOTED}|//[^\n]*|/\*.*?\*/|[{{}};]|[^"'/{{}};]+|.""", re.DOTALL
)
_MODULE = re.compile(
    r"\s*([\w.$]+)\s+(?:required|requisite|sufficient|optional)\b(.*)", re.DOTALL | re.IGNORECASE
)


class LoginModule(NamedTuple):
    """One entry of a JAAS configuration."""

    section: str
    """The section name, such as `KafkaServer`. Empty for a `sasl.jaas.config` value."""
    class_name: str
    options: dict[str, str]


def read_options(text: str) -> dict[str, str]:
    """Return the `name="value"` options in a string. As in Java, the quotes are optional."""
    return {name: _ESCAPE.sub(r"\1", "".join(forms)) for name, *forms in _OPTION.findall(text)}


def read_login_modules(text: str) -> list[LoginModule]:
    """Parse a JAAS file, or the value of `sasl.jaas.config`.

    Raises:
        InvalidRequest: An entry is malformed. The message omits it, because it may hold passwords.
    """
    modules: list[LoginModule] = []
    section = entry = ""
    for match in _TOKEN.finditer(text + "\n;"):
        token = match[0]
        if token == "{":  # noqa: S105 -- not a password
            section, entry = entry.strip(), ""
        elif token in (";", "}"):
            if entry.strip():
                modules.append(_login_module(section, entry, len(modules) + 1))
            entry = ""
        elif token in ('"', "'") or (token == "/" and text.startswith("/*", match.start())):  # noqa: S105
            # Searching for the end of each further one would take quadratic time.
            raise InvalidRequest(f"JAAS entry {len(modules) + 1} has an unclosed quote or comment.")
        elif not token.startswith(("//", "/*")):
            entry += token
    return modules


def _login_module(section: str, entry: str, number: int) -> LoginModule:
    match = _MODULE.fullmatch(entry)
    # Values that were copied from a properties file still have its line continuations.
    if match is None or _OPTION.sub("", match[2]).replace("\\", "").strip():
        raise InvalidRequest(
            f'JAAS entry {number} is malformed. Expected: CLASS required name="value" ...;'
        )
    return LoginModule(section, match[1], read_options(match[2]))
