"""Splits text into lines, and lines into keys and values."""

from collections.abc import Sequence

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


def count_newlines(text: bytes) -> int:
    r"""Return `text.count(b"\n")`, which is slower too."""
    count, end = 0, -1
    while (end := memory.find(text, b"\n", end + 1)) >= 0:
        count += 1
    return count


def split_records(
    first_number: int,
    text: bytes,
    separator: bytes | None,
    only_examples: bool,  # noqa: FBT001 -- Cython has no keyword-only C functions
) -> tuple[list[bytes | None], list[bytes | None], Sequence[int], int]:
    """Return the keys, the values and the numbers of the records, and the count of blank lines.

    Each line must end with a newline. Without `separator`, there are no keys. With `only_examples`,
    most records are left out, but not the largest one, nor the first with each combination of an
    empty or filled key and value.

    Raises:
        InvalidRequest: A line lacks the separator.
    """
    keys: list[bytes | None] = []
    values: list[bytes | None] = []
    numbers: list[int] = []
    size, separator_bytes = len(text), 0 if separator is None else len(separator)
    number, end, position = first_number - 1, -1, -1
    blank_count = largest = kinds = 0
    while end + 1 < size:
        number, start = number + 1, end + 1
        end = memory.find(text, b"\n", start)
        assert end >= 0, "the last line has its end"
        if separator is None:
            position = start
        elif position < start:
            position = memory.find(text, separator, start) % (size + 1)  # or else `size`
        value_start = position + separator_bytes
        if start == end or (
            separator is not None
            and not (start < position and value_start <= end and text[start] > 0x20)
            # This is how spreadsheets save an empty row.
            and not memory.piece(text, start, end).replace(separator, b"").strip()
        ):
            if not (blank_count or only_examples):
                numbers += range(first_number, number)
            blank_count += 1
            continue
        if value_start > end:
            raise _missing(number, memory.piece(text, start, end), separator or b"")
        if only_examples:
            kind = 1 << (2 * (position > start) + (end > value_start))
            if kinds & kind and end - start <= largest:
                continue
            kinds, largest = kinds | kind, max(largest, end - start)
        if blank_count or only_examples:
            numbers.append(number)
        if separator is not None:
            keys.append(memory.piece(text, start, position))
        values.append(memory.piece(text, value_start, end))
    is_listed = blank_count or only_examples
    return keys, values, numbers if is_listed else range(first_number, number + 1), blank_count


def _missing(number: int, line: bytes, separator: bytes) -> InvalidRequest:
    return InvalidRequest(
        f"line {number} has no {separator.decode(errors='replace')!r} "
        f"between key and value: {line[:_SHOWN_BYTES].decode(errors='replace')!r}"
    )
