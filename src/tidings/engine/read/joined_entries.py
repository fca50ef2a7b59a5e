"""Joins index entries in their stored form, which is MessagePack; see `joining`.

Decoding the entries would take longer than joining them.
"""

from tidings.compiled import memory
from tidings.compiled.memory import Bytes
from tidings.compiled.output import Output

_BATCH_BYTES_MAX = 65536
"""Larger batches are not joined."""

_SHIFT_BYTES_MAX = 4096
_CRC32C_POLYNOMIAL = 0x82F63B78

_FIXARRAY, _FIXSTR, _STR8, _ARRAY16, _ARRAY32, _INT64 = 0x90, 0xA0, 0xD9, 0xDC, 0xDD, 0xD3
_ENTRY_FIELDS, _IN_ENTRY_TAG, _IN_ENTRY_FIELDS, _IN_BLOB_TAG, _IN_BLOB_FIELDS = 7, 0, 6, 1, 5


class _Unusual(Exception):
    """The decoder must read or refuse these bytes."""


def _times_x(polynomial: int) -> int:
    return polynomial >> 1 ^ _CRC32C_POLYNOMIAL * (polynomial & 1)


def _list_shifts() -> list[int]:
    shifts, power = [], 0x80000000
    for _ in range(_SHIFT_BYTES_MAX + 1):
        shifts.append(power)
        for _bit in range(8):
            power = _times_x(power)
    return shifts


_SHIFTS = _list_shifts()
"""For each size, the polynomial x^(8 size), which moves a checksum past that many bytes."""


def _combine(first: int, second: int, second_bytes: int) -> int:
    """Return the CRC-32C of two byte strings in a row, given the size of the second one."""
    while second_bytes > _SHIFT_BYTES_MAX:
        first = _combine(first, 0, _SHIFT_BYTES_MAX)
        second_bytes -= _SHIFT_BYTES_MAX
    shift = _SHIFTS[second_bytes]
    for bit in range(31, -1, -1):
        second ^= first * (shift >> bit & 1)
        first = _times_x(first)
    return second


class _Entry:
    """An `IndexEntry` and its `InBlob`. `start`, `end` and the name are positions in the input."""

    start: int
    end: int
    base_offset: int
    last_offset: int
    appended_ms: int
    max_timestamp_ms: int
    highest_ms: int
    end_bytes: int
    name_start: int
    name_end: int
    position: int
    size_bytes: int
    checksum: int
    is_joinable: bool
    is_joined: bool


class _Joiner:
    """Reads one encoded section."""

    def __init__(self, data: Bytes, size_bytes_max: int) -> None:
        self._data, self._position, self._size_bytes_max = data, 0, size_bytes_max
        self._out = Output(len(self._data) // 4)

    def join(self) -> bytes:
        out, run, following = self._out, _Entry(), _Entry()
        if not self._array():
            raise _Unusual
        out.add_part(self._data, 0, self._position)
        count, written_count = self._array(), 1
        if not count:
            raise _Unusual
        out.add_byte(_ARRAY32)
        count_position = out.size
        out.add_number(4, 0)
        self._read(run)
        for _ in range(count - 1):
            self._read(following)
            if not self._extend(run, following):
                self._write(run)
                run, following, written_count = following, run, written_count + 1
        self._write(run)
        out.set_number(count_position, 4, written_count)
        # The other fields of the section follow its entries.
        out.add_part(self._data, self._position, len(self._data))
        return out.take()

    def _extend(self, run: _Entry, following: _Entry) -> bool:
        """Add a batch to `run`, if it follows that both in the partition and in the blob."""
        if (
            not (run.is_joinable and following.is_joinable)
            or run.size_bytes + following.size_bytes > self._size_bytes_max
            or following.base_offset <= 0
            or following.base_offset - 1 != run.last_offset
            or following.position - run.size_bytes != run.position
            or following.name_end - following.name_start != run.name_end - run.name_start
            or not memory.repeats(self._data, run.name_start, run.name_end, following.name_start)
        ):
            return False
        run.is_joined = True
        run.last_offset, run.appended_ms = following.last_offset, following.appended_ms
        run.size_bytes += following.size_bytes
        run.checksum = _combine(run.checksum, following.checksum, following.size_bytes)
        run.max_timestamp_ms = max(run.max_timestamp_ms, following.max_timestamp_ms)
        run.highest_ms, run.end_bytes = following.highest_ms, following.end_bytes
        return True

    def _read(self, entry: _Entry) -> None:
        entry.start, entry.is_joined, entry.is_joinable = self._position, False, False
        if self._array() != _ENTRY_FIELDS:
            raise _Unusual
        entry.base_offset = self._integer()
        entry.last_offset = self._integer()
        entry.appended_ms = self._integer()
        count, tag = self._array(), self._integer()
        if tag == _IN_ENTRY_TAG and count == _IN_ENTRY_FIELDS:
            for _ in range(count - 1):
                self._integer()
        elif tag == _IN_BLOB_TAG and count == _IN_BLOB_FIELDS:
            entry.name_start = self._position
            self._pass_string()
            entry.name_end = self._position
            entry.position = self._integer()
            entry.size_bytes = self._integer()
            entry.checksum = self._integer()
            entry.is_joinable = (
                entry.position >= 0
                and 0 < entry.size_bytes <= _BATCH_BYTES_MAX
                and entry.checksum >> 32 == 0
            )
        else:
            raise _Unusual
        entry.max_timestamp_ms = self._integer()
        entry.highest_ms = self._integer()
        entry.end_bytes = self._integer()
        entry.end = self._position

    def _write(self, entry: _Entry) -> None:
        if entry.is_joined:
            self._write_joined(entry)
        else:
            self._out.add_part(self._data, entry.start, entry.end)

    def _write_joined(self, entry: _Entry) -> None:
        out = self._out
        out.add_byte(_FIXARRAY | _ENTRY_FIELDS)
        self._write_integers(entry.base_offset, entry.last_offset, entry.appended_ms)
        out.add_byte(_FIXARRAY | _IN_BLOB_FIELDS)
        out.add_byte(_IN_BLOB_TAG)
        out.add_part(self._data, entry.name_start, entry.name_end)
        self._write_integers(entry.position, entry.size_bytes, entry.checksum)
        self._write_integers(entry.max_timestamp_ms, entry.highest_ms, entry.end_bytes)

    def _write_integers(self, first: int, second: int, third: int) -> None:
        for place in range(3):
            self._out.add_byte(_INT64)
            self._out.add_number(8, third if place == 2 else second if place else first)

    def _byte(self) -> int:
        self._position += 1
        return self._data[self._position - 1]

    def _signed(self, size: int) -> int:
        if size > len(self._data) - self._position:
            raise _Unusual
        self._position += size
        return memory.number(self._data, self._position - size, size)

    def _integer(self) -> int:
        kind = self._byte()
        if kind < 0x80:
            return kind
        if kind == 0xCE:
            return self._signed(4) & 0xFFFFFFFF
        if kind == 0xCD:
            return self._signed(2) & 0xFFFF
        if kind == 0xCC:
            return self._byte()
        if kind == 0xCF and (value := self._signed(8)) >= 0:
            return value
        if kind >= 0xE0:
            return kind - 0x100
        if 0xD0 <= kind <= _INT64:
            return self._signed(1 << (kind & 3))
        raise _Unusual

    def _array(self) -> int:
        kind = self._byte()
        if kind & 0xF0 == _FIXARRAY:
            return kind & 0x0F
        if kind == _ARRAY16:
            return self._signed(2) & 0xFFFF
        if kind == _ARRAY32:
            return self._signed(4) & 0xFFFFFFFF
        raise _Unusual

    def _pass_string(self) -> None:
        kind = self._byte()
        if kind != _STR8 and kind & 0xE0 != _FIXSTR:
            raise _Unusual
        size = self._byte() if kind == _STR8 else kind & 0x1F
        self._position += size


def join_encoded(section: Bytes, size_bytes_max: int) -> bytes | None:
    """Return an encoded section whose entries are joined up to a size; None if it is unusual."""
    joiner = _Joiner(section, size_bytes_max)
    try:
        return joiner.join()
    except (_Unusual, IndexError):
        return None
