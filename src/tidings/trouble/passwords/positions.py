"""Finds secrets by their position in an address, a command or a setting."""

import os
import re
from collections.abc import Iterator

Span = tuple[int, int]

_CLEAR_KEY = r"(?i:pass(?:word|wd|phrase)|secret(?:[_-]?(?:access[_-]?)?key)?)"
_KEY = rf"(?:{_CLEAR_KEY}|(?i:(?<=[_-])pass|(?<=[_;])pwd|token|(?:api|private)[_-]?key))"

_SECRET_NAME = re.compile(rf"[\w.-]*(?:{_KEY}|{_CLEAR_KEY}[_-]\w+)|(?i:pass)")
_DESCRIPTION = re.compile(
    r"(?i)[_-](?:file|path|dir|ur[il]|endpoint|host|name|id|arn|topic|table|column|field|header"
    r"|type|algorithm|encoder|policy|region|length|ttl|enabled)s?$"
)
"""Ends a name such as DB_PASSWORD_FILE, whose value only describes a secret."""

# A command is searched as a whole, with NUL between its words. The group of a match is the secret.
_QUOTED = r"""'((?:[^'\\\n\0]|\\.|'')+)'|"((?:[^"\\\n\0]|\\.|"")+)\""""
_VALUE = rf"(?:(?<=\0)([^\0]+)|{_QUOTED}|((?:\\ |[^\s\0])*[^\s\0;]))"
_ARGUMENTS = r"\b[^\n;|&]{0,300}?[ \0]"
_PORT = r"(?:\d+|\$\{?\w+\}?)(?:[/\"'\s\0]|[,;?](?![^\s\0/=:]{0,200}@))"
_USER = rf"://(?::|[^\s\0:/\[]{{1,200}}:(?!{_PORT}|\?\}}))"
_IN_LOGIN = r"(?:(?!://|\?\w+=)[^\s\0\"]){1,2000}"
# Digits and a slash may be a port and a path. But only the path of a web address has an @.
_STORE_LOGIN = (
    r"(?<!http)(?<!https)://[^\s\0:/\[]{0,200}:(?!\$\{?\w+\}?/|\d+[,;?\"'])"
    rf"({_IN_LOGIN})@"
)
_LOGIN_BEFORE_HOST = r"://(?!localhost:)[\w-]{1,200}:(\d+/[^\s\0@]{0,2000})@[\w.-]+(?::\d|/)"
_PASSWORDS = re.compile(
    "|".join(
        (
            r"--database[ =\0]'?[\w,]+=",  # A list of variables may end in DB_PASSWORD.
            _STORE_LOGIN,
            _LOGIN_BEFORE_HOST,
            rf"{_USER}(?:([^\s\0/]{{1,2000}})|([^\s\0@]{{1,2000}})|([^\n\0/]{{1,200}}))@",
            # redis-cli reads this as a password.
            r"\b(?:redis|valkey)s?://((?:(?!\?\w+=)[^\s\0:]){1,2000})@",
            r":(?!//)([^\s\0]{1,200})@(?:(?:tcp[46]?|unix)?\(|/)",
            rf"[?&]\w{{0,20}}{_KEY}=([^\s\0&]+)",
            rf"; ?(?i:password|pwd) ?= ?(?:{_QUOTED}|([^\n\0;]+))",
            rf"(?:{_KEY}(?:=| = )|\bpassword *= *)(?!\0){_VALUE}",
            rf"""{_CLEAR_KEY}["'] ?: ?(?:{_QUOTED})""",
            r"(?i:authorization): ?(?i:bearer|basic|token) ([^\s\0'\"]+)",
            rf"--(?:(?!no-)[\w.-]{{0,40}}{_KEY}|requirepass)[ \0](?!-){_VALUE}",
            rf"\b(?:mysql|mariadb)(?:-?dump|-?admin)?(?=[ \0]){_ARGUMENTS}-p(?!\0){_VALUE}",
            rf"\b(?:(?:redis|valkey)-cli{_ARGUMENTS}-a|mongosh{_ARGUMENTS}-p)[ \0]{_VALUE}",
            rf"\bcurl{_ARGUMENTS}(?:-u|--user)[ \0][^\s\0:]+:([^\s\0'\"]+)",
        )
    )
)

_REFERENCE = re.compile(r"""['"]*\$(?:\{[^\n\0]*\}|\([^\n\0]*\)|([A-Za-z_]\w*))""")


def is_secret_name(name: str) -> bool:
    """Whether the name of a variable or an option says that its value is a secret."""
    return bool(_SECRET_NAME.fullmatch(name)) and not _DESCRIPTION.search(name)


def positions(text: str) -> Iterator[Span]:
    """Yield the position of each password, except where the text refers to a variable."""
    for match in _PASSWORDS.finditer(text):
        if match.lastindex is None:
            continue
        start, end = match.span(match.lastindex)
        reference = _REFERENCE.match(text, start)
        name = reference and reference[1]
        if not reference or (name and name not in os.environ and not is_secret_name(name)):
            yield start, end
