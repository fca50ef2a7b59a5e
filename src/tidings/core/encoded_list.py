"""A stored list whose items are decoded on access.

A search needs only a few of a section's index entries. Decoding all of them would take eight times
as long as finding where they begin, and would hold the event loop for milliseconds.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import overload

import msgspec

from tidings.core.documents import array_header


@dataclass(frozen=True, slots=True)
class EncodedList[T](Sequence[T]):
    """A read-only sequence of MessagePack values. A slice is decoded at once, into a list."""

    items: list[msgspec.Raw]
    decode: Callable[[bytes], list[T]]
    """Decodes an array of items."""
    decode_item: Callable[[msgspec.Raw], T]

    def __len__(self) -> int:
        return len(self.items)

    @overload
    def __getitem__(self, index: int) -> T: ...

    @overload
    def __getitem__(self, index: slice) -> list[T]: ...

    def __getitem__(self, index: int | slice) -> T | list[T]:
        if isinstance(index, slice):
            items = self.items[index]
            return self.decode(b"".join([array_header(len(items)), *items]))
        return self.decode_item(self.items[index])
