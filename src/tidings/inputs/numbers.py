"""Whole numbers in a range: partition counts, offsets and shifts."""

import re

from tidings.errors import InvalidRequest

INT16_MAX, INT32_MAX, INT64_MAX = 2**15 - 1, 2**31 - 1, 2**63 - 1

_WHOLE_NUMBER = re.compile(r"[+-]?[0-9]{1,30}(?:_[0-9]{1,30}){0,10}")


def read_whole_number(text: str, lowest: int, highest: int) -> int:
    """Parse a number from `lowest` to `highest`.

    Raises:
        InvalidRequest: The number has a fraction, is out of range, or is invalid.
    """
    if _WHOLE_NUMBER.fullmatch(text.strip()) and lowest <= int(text.strip()) <= highest:
        return int(text.strip())
    raise InvalidRequest(f"{text!r} is not a whole number from {lowest:,} to {highest:,}.")


def read_partition_count(text: str) -> int:
    """Parse the partition count of a topic; see `read_whole_number`."""
    return read_whole_number(text, 1, INT32_MAX)


def read_replica_count(text: str) -> int:
    """Parse the replication factor of a topic; see `read_whole_number`."""
    return read_whole_number(text, 1, INT16_MAX)
