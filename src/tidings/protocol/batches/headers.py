"""The headers of a record. Their names should be UTF-8, but brokers accept any bytes."""

from collections.abc import Sequence

from tidings.errors import InvalidRequest

Headers = Sequence[tuple[str, bytes | None]]


class BinaryName(str):
    """A header name that is not UTF-8. It reads as text with U+FFFD, and is written as `data`."""

    __slots__ = ("data",)
    data: bytes


def name_of(data: bytes) -> str:
    """Decode a header name in such a way that `name_bytes` returns the same bytes."""
    try:
        return data.decode()
    except UnicodeDecodeError:
        name = BinaryName(data.decode(errors="replace"))
        name.data = data
        return name


def name_bytes(name: str) -> bytes:
    """Encode a header name.

    Raises:
        InvalidRequest: The name cannot be encoded in UTF-8.
    """
    try:
        return name.data if isinstance(name, BinaryName) else name.encode()
    except UnicodeEncodeError as error:
        raise InvalidRequest(
            f"header {name!r} cannot be encoded as UTF-8: {error.reason}"
        ) from error
