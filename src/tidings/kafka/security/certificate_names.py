"""Derives a user name from a client certificate, using `ssl.principal.mapping.rules`.

Distinguished names are written as in Java (RFC 2253), the last part first:
`CN=bob,OU=it,O=Example`. For an attribute that RFC 2253 does not name, Java writes the OID and the
hex-encoded value: `2.5.4.4=#0c054164616d73`.

Rules are separated by commas, and the first that matches the whole name wins:

    DEFAULT                       the unchanged name
    RULE:pattern/replacement/     a regular expression; $1 in the replacement is its first group
    RULE:pattern/replacement/L    the same in lowercase; U for uppercase
"""

import re
from collections.abc import Callable, Iterable, Iterator

import msgspec

from tidings.errors import InvalidRequest
from tidings.protocol.security.keystores import der_value

_NAMES = {
    "2.5.4.3": "CN",
    "2.5.4.6": "C",
    "2.5.4.7": "L",
    "2.5.4.8": "ST",
    "2.5.4.9": "STREET",
    "2.5.4.10": "O",
    "2.5.4.11": "OU",
    "0.9.2342.19200300.100.1.1": "UID",
    "0.9.2342.19200300.100.1.25": "DC",
}
"""The attribute names that RFC 2253 defines, by OID."""

_ENCODINGS = {
    0x0C: "utf-8",  # UTF8String
    0x13: "latin-1",  # PrintableString
    0x14: "latin-1",  # T61String
    0x16: "latin-1",  # IA5String
    0x1B: "latin-1",  # GeneralString
    0x1E: "utf-16-be",  # BMPString
}
"""The types that Java 25 writes as text, and how it decodes them."""

_VERSION = 0xA0
"""The DER tag of a certificate's version field, which old certificates omit."""

_BEFORE_SUBJECT = 4
"""The number of fields between version and subject: serial, algorithm, issuer and validity."""

_SPECIAL = re.compile(r'([,=+<>#;"\\])')
_BLANKS_AROUND = re.compile(r"\A[ \r]+|[ \r]+\Z")

_RULE = re.compile(
    r"\s*(?:(DEFAULT)|RULE:((?:\\.|[^\\/])*)/((?:\\.|[^\\/])*)/([LU]?))\s*(?:,|$)", re.DOTALL
)
_GROUP = re.compile(r"\\?\$(\d)|\\(.)", re.DOTALL)


class _Value(msgspec.Struct, frozen=True):
    kind: int
    content: bytes
    encoded: bytes


def distinguished_name(certificate: bytes) -> str:
    """Return the subject of a DER-encoded certificate.

    Raises:
        ValueError: The data is not a certificate.
    """
    (outer,) = _values(certificate)
    fields = list(_values(next(_values(outer.content)).content))
    index = _BEFORE_SUBJECT + 1 if fields[0].kind == _VERSION else _BEFORE_SUBJECT
    return name_of(fields[index].encoded)


def name_of(subject: bytes) -> str:
    """Decode a DER-encoded distinguished name."""
    (outer,) = _values(subject)
    parts = [
        "+".join(_attribute(*_values(attribute.content)) for attribute in _values(part.content))
        for part in _values(outer.content)
    ]
    return ",".join(reversed(parts))


def _values(data: bytes) -> Iterator[_Value]:
    """Yield the consecutive DER values in `data`."""
    while data:
        end, content = der_value(data)
        yield _Value(data[0], content, data[:end])
        data = data[end:]


def _attribute(kind: _Value, value: _Value) -> str:
    number = _number(kind.content)
    name = _NAMES.get(number)
    if name is None or value.kind not in _ENCODINGS:
        return f"{name or number}=#{value.encoded.hex()}"
    text = value.content.decode(_ENCODINGS[value.kind], errors="replace")
    text = _SPECIAL.sub(r"\\\1", text).replace("\0", r"\00")
    return f"{name}={_BLANKS_AROUND.sub(_escaped, text)}"


def _escaped(blanks: re.Match[str]) -> str:
    return "".join(f"\\{blank}" for blank in blanks[0])


def _number(content: bytes) -> str:
    """Decode an object identifier to dotted form."""
    numbers, number = [], 0
    for byte in content:
        number = number << 7 | byte & 0x7F
        if byte < 0x80:
            numbers.append(number)
            number = 0
    first = min(numbers[0] // 40, 2)
    return ".".join(map(str, [first, numbers[0] - 40 * first, *numbers[1:]]))


class _Rule(msgspec.Struct, frozen=True):
    pattern: re.Pattern[str]
    replacement: str
    """The replacement template, with group references in `re` syntax."""
    fold: Callable[[str], str]


_FOLDS: dict[str, Callable[[str], str]] = {"": str, "L": str.lower, "U": str.upper}


class MappingRules:
    """Maps distinguished names to user names."""

    def __init__(self, text: str) -> None:
        """Parse the rules.

        Raises:
            InvalidRequest: `text` has an invalid rule; the message says which.
        """
        self._rules = list(_read(text.strip()))
        if not self._rules:
            raise InvalidRequest("At least one rule is required. DEFAULT uses the full subject.")

    def user_of(self, name: str) -> str | None:
        """Map a distinguished name to a user name; return None if no rule matches."""
        for rule in self._rules:
            match = rule.pattern.fullmatch(name)
            if match is not None:
                return rule.fold(match.expand(rule.replacement))
        return None


def _read(text: str) -> Iterable[_Rule]:
    position = 0
    while position < len(text):
        match = _RULE.match(text, position)
        if match is None:
            raise InvalidRequest(
                f"{text[position:]!r} is not a valid principal mapping rule. Use DEFAULT or "
                "RULE:PATTERN/REPLACEMENT/, with L or U at the end for lowercase or uppercase."
            )
        position = match.end()
        default, pattern, replacement, fold = match.groups()
        if default:
            yield _Rule(re.compile(".*", re.DOTALL), r"\g<0>", str)
            continue
        try:
            compiled = re.compile(pattern)
            rule = _Rule(compiled, _GROUP.sub(_reference, replacement), _FOLDS[fold])
            _check_groups(rule)
        except (re.error, IndexError) as error:
            raise InvalidRequest(
                f"{match[0].strip(' ,')!r} is not a valid principal mapping rule: {error}."
            ) from error
        yield rule


def _reference(match: re.Match[str]) -> str:
    """Translate a group reference or an escaped character to `re` syntax."""
    if match[2] is None and not match[0].startswith("\\"):
        return rf"\g<{match[1]}>"
    character = match[0][1:]
    return r"\\" if character == "\\" else character


def _check_groups(rule: _Rule) -> None:
    """Raise an error if the replacement names a group that the pattern does not have."""
    groups = rule.pattern.groups
    for number in re.findall(r"\\g<(\d)>", rule.replacement):
        if int(number) > groups:
            raise IndexError(f"it refers to group {number}, but its pattern has {groups} groups")
