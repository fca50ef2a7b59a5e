"""Parses the lines that nodes write, and formats the lines that they read.

A line is accepted if and only if Maelstrom accepts it. It must start with a JSON object that has
the strings `src` and `dest`, optionally `body` and an integer `id`, and no other field. The rest of
the line is ignored. The body is encoded again, so the receiver always gets compact, valid JSON.

Source: Maelstrom's process.clj and net.clj.
"""

import json
from typing import Final, NamedTuple, NoReturn

import msgspec

from tidings.challenge.workbench.network import Envelope
from tidings.types import Json

_FIELDS: Final = ("src", "dest", "body", "id")
_EMPTY_BODIES: Final[tuple[Json, ...]] = (None, [], "")
"""Body values that Maelstrom treats as an empty object."""

_SHAPE: Final = '{"src": "n0", "dest": "c1", "body": {"type": …}}'

_decode = msgspec.json.Decoder().decode
_encode = msgspec.json.Encoder().encode


class MalformedMessage(Exception):
    """A message violates one of Maelstrom's schemas.

    Attributes:
        problem: The violation; see `ProtocolError.problem`.
        advice: The remedy.
    """

    def __init__(self, problem: str, advice: str) -> None:
        super().__init__(problem)
        self.problem = problem
        self.advice = advice


class ParsedLine(NamedTuple):
    """A message parsed from a line of node output."""

    message: Envelope
    has_trailing_text: bool


def format_line(message: Envelope) -> bytes:
    """Format `message` as an input line for a node, without the trailing newline."""
    return _encode(
        {"id": message.id, "src": message.src, "dest": message.dest, "body": message.body}
    )


def parse_line(line: bytes) -> ParsedLine:
    """Parse a line from a node's stdout.

    Raises:
        MalformedMessage: Maelstrom would stop reading from the node.
    """
    try:
        envelope, has_trailing_text = _decode(line), False
    except msgspec.DecodeError, ValueError, RecursionError:
        envelope, has_trailing_text = _decode_leniently(line)
    return ParsedLine(_to_message(envelope), has_trailing_text)


def _reject_constant(name: str) -> NoReturn:
    raise ValueError(name)


_lenient_decoder = json.JSONDecoder(strict=False, parse_constant=_reject_constant)


def _decode_leniently(line: bytes) -> tuple[Json, bool]:
    """Return the first JSON value on a line, and whether anything follows it.

    Like Maelstrom's parser, this accepts control characters and invalid Unicode in strings.
    """
    text = line.decode(errors="replace").strip(" \t\r")
    try:
        value, end = _lenient_decoder.raw_decode(text)
        valid_utf8 = json.dumps(value, ensure_ascii=False).encode(errors="replace")
        return _decode(valid_utf8), end < len(text)
    except msgspec.DecodeError, ValueError, RecursionError:
        raise _not_json(text) from None


def _not_json(text: str) -> MalformedMessage:
    if not text:
        return MalformedMessage(
            "wrote an empty line to stdout",
            "Write exactly one newline after each message. Your JSON encoder may already add one.",
        )
    if text.startswith("{'"):
        advice = "Encode the message as JSON, with double quotes, instead of printing the object."
    elif text.startswith("{"):
        advice = (
            "Write each message as valid JSON on a single line, without pretty-printing. If "
            "several threads write to stdout, hold a lock for the whole line."
        )
    else:
        advice = "Write only messages to stdout. Logs belong on stderr."
    return MalformedMessage("wrote a line that is not JSON", advice)


def _to_message(envelope: Json) -> Envelope:
    if not isinstance(envelope, dict):
        raise MalformedMessage(
            "wrote a line that is not a JSON object",
            f"Encode each message once, as {_SHAPE}. Logs belong on stderr.",
        )
    for name in ("src", "dest"):
        if not isinstance(envelope.get(name), str):
            raise MalformedMessage(
                f'wrote a message without a string in "{name}"',
                f"Wrap each body in an envelope: {_SHAPE}. Logs belong on stderr.",
            )
    if unexpected := [name for name in envelope if name not in _FIELDS]:
        raise MalformedMessage(
            f"wrote a message with {quote_names(unexpected)} outside its body",
            'Maelstrom allows only "src", "dest", "body" and "id" there. Move other fields into '
            '"body", or remove them.',
        )
    if type(envelope.get("id", 0)) is not int:
        raise MalformedMessage('wrote a message whose "id" is not an integer', 'Omit "id".')
    body = envelope.get("body")
    if body in _EMPTY_BODIES:
        body = {}
    if not isinstance(body, dict):
        raise MalformedMessage(
            "wrote a message whose body is not an object",
            f"Nest the body as an object, and encode the whole message once: {_SHAPE}.",
        )
    return Envelope(envelope["src"], envelope["dest"], msgspec.Raw(_encode(body)))


def quote_names(names: list[str]) -> str:
    """Return field names as JSON strings, separated by commas and truncated."""
    return f"{', '.join(_encode(name).decode() for name in sorted(names)):.100}"
