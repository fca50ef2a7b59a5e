"""Collects the secrets of a search from its variables and commands, and finds them in any text."""

import json
import os
import re
import shlex
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from urllib.parse import quote, quote_plus, unquote

from tidings.trouble.passwords.positions import Span, is_secret_name, positions

SOURCES_MAX = 1000
"""How many commands and lists of variables are remembered, besides the environment."""

SECRET_CHARS_MIN = 6
"""A shorter value also occurs by chance, so replacing it would garble a report."""

PART_CHARS_MIN = 8
"""The shortest number that counts, and the shortest part of a secret that a cut has left."""

_COMMON = re.compile(
    r"""password | passwd | secret | example | changeme | changeit | default | (?:en|dis)abled
    | required | postgres(?:ql)? | mariadb | mongodb | rabbitmq | localhost | tidings""",
    re.VERBOSE | re.IGNORECASE,
)
_ASSIGNMENTS = re.compile(r"(?<![^\0])(?:(?:env|-e|--env)(?:\0[^\0=]+=[^\0]*)+|-[^\0]*)")
"""The words whose value is all that follows `=`. In a shell command, a space would end it."""

_WORDS = re.compile(r"[A-Za-z_-]+")
_BEFORE_NAME = r"[/@]|(?i:user|name|db|database|topic)=|--(?:source|sink|topic)[=\0]"

_sources: deque[str] = deque(maxlen=SOURCES_MAX)


def remember(words: Iterable[str] = (), variables: Mapping[str, object] = {}) -> None:
    """Mask the secrets of a command, or of some variables, in all later output."""
    for source in ("\0".join(words), _as_command(variables)):
        if source not in _sources:
            _sources.append(source)


def _as_command(variables: Mapping[str, object]) -> str:
    return "\0".join(("env", *(f"{name}={value}" for name, value in variables.items())))


class KnownSecrets:
    """The secrets in some texts, each of which has NUL between its words."""

    def __init__(self, sources: tuple[str, ...]) -> None:
        everything = "\0".join(sources)
        values = {value for source in sources for value in _values_in(source)}
        secrets = [value for value in values if not _is_common(value, everything)]
        self._spellings = {spelling for secret in secrets for spelling in _spellings(secret)}
        ends = {end for s in self._spellings for end in (s[:PART_CHARS_MIN], s[-PART_CHARS_MIN:])}
        self._ends = re.compile("|".join(map(re.escape, ends)) or "(?!)")

    def spans(self, text: str) -> Iterator[Span]:
        """Yield the position of each secret, and of each part that remains where a line was cut."""
        if not self._ends.search(text):
            return
        backwards = text[::-1]
        for secret in self._spellings:
            yield from _beginnings(text, secret)
            for start, end in _beginnings(backwards, secret[::-1]):
                yield len(text) - end, len(text) - start


_secrets_of = lru_cache(4)(KnownSecrets)


def known_secrets(*sources: str) -> KnownSecrets:
    """Return the secrets of the environment, of all that is remembered, and of `sources`."""
    return _secrets_of((_as_command(os.environ), *_sources, *sources))


def _values_in(source: str) -> Iterator[str]:
    for start, end in positions(source):
        yield source[start:end]
        if source.startswith("@", end):  # The path of a URL may have an @ too.
            yield source[start:end].rpartition("/")[0].rpartition("@")[0]
    for word in "\0".join(_ASSIGNMENTS.findall(source)).split("\0"):
        name, _, value = word.partition("=")
        if is_secret_name(name) and not value.startswith("${"):
            yield value.strip()


def _is_common(value: str, sources: str) -> bool:
    """Whether a value is short, is a usual word, or also names a user, a database or a topic."""
    if len(value) < (PART_CHARS_MIN if value.isdecimal() else SECRET_CHARS_MIN):
        return True
    name = rf"(?:{_BEFORE_NAME}){re.escape(value)}(?![\w-])|(?<![\w-]){re.escape(value)}="
    return bool(_COMMON.fullmatch(value) or (_WORDS.fullmatch(value) and re.search(name, sources)))


def _spellings(secret: str) -> Iterator[str]:
    """Yield a secret as it appears in a URL, in JSON, in a Python string and in a shell."""
    for text in (secret, unquote(secret)):
        data = text.encode(errors="replace")
        spellings = text, quote(data), quote(data, ""), quote_plus(data), repr(text)[1:-1]
        escaped = json.dumps(text)[1:-1], json.dumps(text, ensure_ascii=False)[1:-1]
        quoted = shlex.quote(f" {text}")[2:-1]
        yield from (s for s in (*spellings, *escaped, quoted) if len(s) >= SECRET_CHARS_MIN)


def _beginnings(text: str, secret: str) -> Iterator[Span]:
    """Yield where a text has a whole secret, or its beginning just before a cut."""
    start = -1
    while (start := text.find(secret[:PART_CHARS_MIN], start + 1)) >= 0:
        end = start + len(os.path.commonprefix([secret, text[start : start + len(secret)]]))  # noqa: RUF071 -- these are not paths
        if end - start == len(secret) or text[end : end + 1] in ("", "\n", "…"):
            yield start, end
