"""Splits text into lines, and lines into keys and values."""

from tidings.compiled import memory
from tidings.errors import InvalidRequest

_SHOWN_BYTES = 80


def split_at_newlines(text: bytes) -> list[bytes]:
    r"""Return `text.split(b"\n")`, which examines one byte at a time and is much slower."""
    lines, start = [], 0
    while (end := memory.find(text, b"\n", start)) >= 0:
        lines.append(memory.piece(text, start, end))
        start = end + 1
    lines.append(memory.piece(text, start, len(text)))
    return lines


def split_keys(
    first_number: int, lines: list[bytes], separator: bytes
) -> tuple[list[int], list[bytes | None], list[bytes | None]]:
    """Return the numbers, the keys and the values of the lines that are not blank.

    Raises:
        InvalidRequest: A line lacks the separator.
    """
    numbers: list[int] = []
    keys: list[bytes | None] = []
    values: list[bytes | None] = []
    for index in range(len(lines)):
        line = lines[index]
        position = memory.find(line, separator, 0)
        begins_with_text = position > 0 and line[0] > 0x20
        if not begins_with_text and not line.replace(separator, b"").strip():
            continue  # This is how spreadsheets save an empty row.
        if position < 0:
            raise InvalidRequest(
                f"line {first_number + index} has no {separator.decode(errors='replace')!r} "
                f"between key and value: {line[:_SHOWN_BYTES].decode(errors='replace')!r}"
            )
        numbers.append(first_number + index)
        keys.append(memory.piece(line, 0, position))
        values.append(memory.piece(line, position + len(separator), len(line)))
    return numbers, keys, values
