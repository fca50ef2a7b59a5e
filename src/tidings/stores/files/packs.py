"""Packs: files that each hold many consecutively written blobs.

A blob named `<series>/<number>` is appended to the pack of its series, which takes one sync. A
separate file takes two syncs, a new inode and three directory updates.

    blobs/packs/<hash of the series>-<number of the first blob>

Each blob begins at a multiple of 4096, with the same header as in a separate file. There is no
index: a blob is found by scanning the headers of its pack. Blob positions in recently used packs
are cached in memory.

    D3  Only the end of a pack is written, one blob at a time, and only by the creating process.
        So at most the last blob is incomplete, or lacks blocks on disk. That put never returned,
        and nothing refers to the blob. A copy writes whole packs, which appear atomically (D1).
    D4  Numbers increase within a series. A blob with a lower number gets a file of its own.
    D5  The header of a deleted blob is marked but kept, so that the next blob can be found. The
        data's space is freed, and the pack is deleted with its last blob.
"""

import contextlib
import os
import re
from bisect import bisect_right
from collections import Counter, OrderedDict
from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from hashlib import sha256
from pathlib import Path
from threading import Lock
from typing import NamedTuple

import msgspec

from tidings.errors import Corrupt
from tidings.stores.files.layout import DELETED_MAGIC
from tidings.stores.files.ranges import FileRange
from tidings.stores.files.reader import BlobLocation, header_at
from tidings.stores.files.system_calls import (
    CHANGE,
    CREATE,
    READ,
    open_file,
    punch_hole,
    remove,
    sync,
    sync_file,
    sync_folder,
    write_at,
)
from tidings.stores.files.writer import write_blob, write_blobs

ALIGNMENT_BYTES = 4096
"""Blobs are aligned to this size, the smallest block that file systems can free."""

PACK_BYTES_MAX = 64 * 1024 * 1024
"""A pack that reaches this size is closed for appending."""

OPEN_PACKS_MAX = 16
"""The maximum number of packs open for appending; a process has one series per lane."""

KNOWN_PACKS_MAX = 64
"""The maximum number of packs whose blob positions are cached, several hundred each."""

_NUMBER = re.compile(r"0|[1-9][0-9]{0,17}")
_PACK_NAME = re.compile(r"[0-9a-f]{32}-[0-9]{1,18}")


class Numbered(NamedTuple):
    """A parsed blob name."""

    series: str
    """The hash of the part before the number."""
    number: int


def numbered(name: str) -> Numbered | None:
    """Parse a name; None if it does not end with a number."""
    before, _, digits = name.rpartition("/")
    if not _NUMBER.fullmatch(digits):
        return None
    return Numbered(_series_of(before), int(digits))


@lru_cache(maxsize=KNOWN_PACKS_MAX)
def _series_of(prefix: str) -> str:
    return sha256(prefix.encode()).hexdigest()[:32]


class Place(msgspec.Struct, frozen=True, gc=False):
    """The positions of a blob in its pack."""

    start: int
    data_start: int
    end: int


class Contents(msgspec.Struct):
    """The blobs in a pack."""

    positions: dict[int, Place] = msgspec.field(default_factory=dict)
    """The place of each blob, by its number."""
    damages: list[tuple[int, int, int]] = msgspec.field(default_factory=list)
    """The positions of unreadable headers, each with the previous and next blob number."""
    last_number: int = -1
    """The highest blob number so far, including deleted blobs."""
    deleted: list[Place] = msgspec.field(default_factory=list)
    """The blobs that were marked as deleted when the pack was scanned."""
    torn: Place | None = None
    """The last blob, if the file ends before the blob does (D3)."""


class _Growing(msgspec.Struct):
    """A pack that is open for appending."""

    path: Path
    file: int
    contents: Contents
    end: int = 0


class Packs:
    """All packs of a folder. Thread-safe; disk errors are raised as `OSError`."""

    def __init__(self, folder: Path) -> None:
        """Find the existing packs."""
        self.folder = folder
        # Held while a blob is appended, and while blobs are deleted. They write different ranges.
        self._writing, self._deleting = Lock(), Lock()
        # Guards the attributes below, and is taken last. It is held while a pack is scanned, so an
        # append needs it only to begin or end a pack.
        self._looking = Lock()
        # By series: the first blob number of each pack, in ascending order.
        self._firsts: dict[str, list[int]] = {}
        self._growing: OrderedDict[str, _Growing] = OrderedDict()
        # Most recently used last. Always contains the growing packs.
        self._contents: OrderedDict[Path, Contents] = OrderedDict()
        # The number of deletions from each pack since the folder was opened.
        self._versions: Counter[Path] = Counter()
        for path in self.paths():
            series, first = path.name.split("-")
            self._firsts.setdefault(series, []).append(int(first))
        for firsts in self._firsts.values():
            firsts.sort()

    def close(self) -> None:
        """Close all files."""
        with self._writing:
            for series in list(self._growing):
                self._end(series)

    # Reading ------------------------------------------------------------------------------------

    def find(self, name: Numbered) -> BlobLocation | None:
        """Return the location of a blob, or None if it does not exist.

        Raises:
            Corrupt: The pack is damaged where the blob may be.
            OSError: The pack cannot be read.
        """
        with self._looking:
            path = self._pack_of(name)
            if path is None:
                return None
            contents = self._look(path)
        place = contents.positions.get(name.number)
        if place is not None:
            return BlobLocation(path, place.start)
        for damaged, before, after in contents.damages:
            if before < name.number < after:
                raise Corrupt(f"blob {name.number} of pack {path.name} is damaged at {damaged}")
        return None

    def data_range(self, name: Numbered) -> FileRange | None:
        """Return the location of a blob's data, without reading the blob's header.

        The result is None for a blob that is not in a pack, or is the last one of a closed pack:
        that one may be incomplete (D3), and replaced by a file of its own.

        Raises:
            OSError: The pack cannot be read.
        """
        with self._looking:
            path = self._pack_of(name)
            if path is None:
                return None
            contents = self._look(path)
            if name.number == contents.last_number and not self._is_growing(name.series, path):
                return None
        place = contents.positions.get(name.number)
        return (bytes(path), place.data_start, place.end - place.data_start) if place else None

    def places(self) -> Iterator[BlobLocation]:
        """Yield the location of each blob, including those with a damaged header."""
        for path in self.paths():
            contents = _scan(path)
            damaged = (position for position, *_ in contents.damages)
            intact = (place.start for place in contents.positions.values())
            for position in sorted((*intact, *damaged)):
                yield BlobLocation(path, position)

    def torn_blob(self, place: BlobLocation) -> str | None:
        """Return the name of the blob at `place` if it is the last one in its pack (D3)."""
        with opened(place.path, READ) as file:
            header = header_at(file, place.position)
            if header is None:
                return None
            end = aligned(place.position + header.file_bytes)
            return header.name if end >= os.fstat(file).st_size else None

    def paths(self) -> list[Path]:
        """Return the files of all packs, sorted by name."""
        paths = self.folder.iterdir() if self.folder.exists() else ()
        return sorted(path for path in paths if _PACK_NAME.fullmatch(path.name))

    def _path(self, series: str, first: int) -> Path:
        return _path_of(self.folder, series, first)

    def _pack_of(self, name: Numbered) -> Path | None:
        """Return the only pack that may contain a blob."""
        firsts = self._firsts.get(name.series, ())
        index = bisect_right(firsts, name.number)
        return self._path(name.series, firsts[index - 1]) if index else None

    def _is_growing(self, series: str, path: Path) -> bool:
        growing = self._growing.get(series)
        return growing is not None and growing.path == path

    def _look(self, path: Path) -> Contents:
        """Return the contents of a pack; the caller holds `_looking`."""
        contents = self._contents.get(path)
        if contents is None:
            contents = _scan(path)
            # Its writer may have been killed before the newest blob was synced.
            sync_file(path)
            self._remember(path, contents)
        self._contents.move_to_end(path)
        return contents

    def _remember(self, path: Path, contents: Contents) -> None:
        self._contents[path] = contents
        growing = {pack.path for pack in self._growing.values()}
        for oldest in list(self._contents)[:-KNOWN_PACKS_MAX]:
            if oldest not in growing:
                del self._contents[oldest]

    # Writing ------------------------------------------------------------------------------------

    def put(self, name: Numbered, header: bytes, data: bytes) -> bool:
        """Durably append a blob to its series; return False if its number is too low.

        Raises:
            OSError: It may not be on disk.
        """
        with self._writing:
            growing = self._growing.get(name.series)
            if growing is not None and growing.end >= PACK_BYTES_MAX:
                self._end(name.series)
                growing = None
            if growing is None:
                growing = self._begin(name)
            if growing is None:
                return False
            contents = growing.contents
            if name.number <= contents.last_number:
                # This process knows that its own puts are on disk.
                return name.number in contents.positions
            try:
                write_blob(growing.file, growing.end, header, data)
                if growing.end == 0:
                    sync_folder(self.folder)
            except OSError:
                self._truncate_incomplete(name.series)
                raise
            data_start = growing.end + len(header)
            contents.positions[name.number] = Place(growing.end, data_start, data_start + len(data))
            contents.last_number = name.number
            growing.end = aligned(data_start + len(data))
            return True

    def put_whole(
        self, series: str, blobs: Mapping[int, tuple[bytes, bytes]], temporary: Path
    ) -> list[int]:
        """Durably store headers and data, by blob number, as a new pack.

        Return the numbers that were left out because they are too low. The caller removes the
        `temporary` file.

        Raises:
            OSError: The pack may not be on disk, but it is never there partially.
        """
        with self._writing:
            if series in self._growing:
                self._end(series)
            with self._looking:
                # A crash may have left a pack without a blob, which still occupies its number.
                taken = max([self._last_number(series), *self._firsts.get(series, ())[-1:]])
            if numbers := sorted(number for number in blobs if number > taken):
                _write_pack(temporary, [blobs[number] for number in numbers])
                os.link(temporary, self._path(series, numbers[0]))
                with self._looking:
                    self._firsts[series] = [*self._firsts.get(series, ()), numbers[0]]
            # Also without a new pack, because an earlier attempt may have ended just before this.
            sync_folder(self.folder)
        return [number for number in blobs if number <= taken]

    def _last_number(self, series: str) -> int:
        firsts = self._firsts.get(series)
        return self._look(self._path(series, firsts[-1])).last_number if firsts else -1

    def _begin(self, name: Numbered) -> _Growing | None:
        """Create a pack; return None if the number is too low, or the pack already exists."""
        with self._looking:
            if name.number <= self._last_number(name.series):
                return None
        while len(self._growing) >= OPEN_PACKS_MAX:
            self._end(next(iter(self._growing)))
        path = self._path(*name)
        try:
            file = os.open(path, CREATE, 0o644)
        except FileExistsError:
            return None
        with self._looking:
            growing = self._growing[name.series] = _Growing(path, file, Contents())
            self._remember(path, growing.contents)
            self._firsts[name.series] = [*self._firsts.get(name.series, ()), name.number]
        return growing

    def _truncate_incomplete(self, series: str) -> None:
        """Truncate an incomplete blob, and close the pack for appending."""
        growing = self._growing[series]
        with contextlib.suppress(OSError):
            os.ftruncate(growing.file, growing.end)
        self._end(series)

    def _end(self, series: str) -> None:
        """Close a pack for appending."""
        with self._looking:
            growing = self._growing.pop(series)
        os.close(growing.file)
        # A leftover empty pack is harmless, and must not fail a put or a shutdown.
        with contextlib.suppress(OSError):
            self._remove_if_empty(series, growing.path)

    # Deleting -----------------------------------------------------------------------------------

    def delete(self, names: Iterable[Numbered]) -> None:
        """Durably remove blobs, if they exist, with one sync for each pack.

        Raises:
            OSError: The blobs may still exist, or reappear after a crash.
        """
        with self._deleting:
            numbers: dict[tuple[str, Path], list[int]] = {}
            with self._looking:
                for name in names:
                    if (path := self._pack_of(name)) is not None:
                        numbers.setdefault((name.series, path), []).append(name.number)
            for (series, path), of_pack in numbers.items():
                self._delete_from(series, path, of_pack)
                self._remove_if_empty(series, path)

    def _delete_from(self, series: str, path: Path, numbers: list[int]) -> None:
        with self._looking:
            positions = self._look(path).positions if self._exists(series, path) else {}
        if places := [positions[number] for number in numbers if number in positions]:
            self._versions[path] += 1
            _mark_deleted(path, places)
            with self._looking:
                # Another thread may have read the headers again meanwhile.
                positions = self._look(path).positions if self._exists(series, path) else {}
                for number in numbers:
                    positions.pop(number, None)

    def _exists(self, series: str, path: Path) -> bool:
        return _first_of(path) in self._firsts.get(series, ())

    def _remove_if_empty(self, series: str, path: Path) -> None:
        with self._looking:
            is_closed = self._exists(series, path) and not self._is_growing(series, path)
            if not is_closed or self._look(path).positions:
                return
            # This comes first because on Windows it fails during a read, and can then be retried.
            with contextlib.suppress(FileNotFoundError):
                remove(path)
            del self._contents[path], self._versions[path]
            first = _first_of(path)
            self._firsts[series] = [number for number in self._firsts[series] if number != first]
            if not self._firsts[series]:
                del self._firsts[series]
        sync_folder(self.folder)

    # For `pack_cleaner` -------------------------------------------------------------------------

    def versions(self) -> dict[Path, int]:
        """Return all packs, each with a number that rises when blobs are deleted from it."""
        with self._looking:
            by_series = self._firsts.copy()
        paths = (self._path(series, first) for series in by_series for first in by_series[series])
        return {path: self._versions[path] for path in paths}

    def is_closed(self, path: Path) -> bool:
        """Whether a pack exists, and nothing will be appended to it."""
        series = _series_in(path)
        with self._looking:
            return self._exists(series, path) and not self._is_growing(series, path)

    def close_pack(self, path: Path) -> None:
        """Stop appending to a pack."""
        with self._writing:
            if self._is_growing(series := _series_in(path), path):
                self._end(series)

    def truncate(self, path: Path, size_bytes: int) -> bool:
        """Durably drop the end of a closed pack (D6); return whether the pack was longer."""
        series = _series_in(path)
        with self._deleting:
            with opened(path, CHANGE) as file:
                with self._looking:
                    if self._is_growing(series, path) or os.fstat(file).st_size <= size_bytes:
                        return False
                    contents = self._look(path)
                    os.ftruncate(file, size_bytes)
                    contents.positions = {
                        number: place
                        for number, place in contents.positions.items()
                        if place.start < size_bytes
                    }
                sync(file)
            self._remove_if_empty(series, path)
        return True


@lru_cache(maxsize=KNOWN_PACKS_MAX)
def _path_of(folder: Path, series: str, first: int) -> Path:
    # Creating and hashing a path takes longer than reading a batch.
    return folder / f"{series}-{first}"


def _series_in(pack: Path) -> str:
    return pack.name.partition("-")[0]


def _first_of(pack: Path) -> int:
    return int(pack.name.rpartition("-")[2])


def aligned(position: int) -> int:
    """Round a position up to the next one at which a blob may begin."""
    return -(-position // ALIGNMENT_BYTES) * ALIGNMENT_BYTES


def _write_pack(path: Path, blobs: Iterable[tuple[bytes, bytes]]) -> None:
    placed, end = [], 0
    for header, data in blobs:
        placed.append((end, header, data))
        end = aligned(end + len(header) + len(data))
    file = os.open(path, CREATE, 0o644)
    try:
        write_blobs(file, placed)
    finally:
        os.close(file)


def _scan(path: Path) -> Contents:
    with opened(path, READ) as file:
        return read_contents(path, file)


def read_contents(path: Path, file: int) -> Contents:
    """Find the blobs in an open pack by scanning their headers."""
    series = _series_in(path)
    contents = Contents()
    position = 0
    damaged: int | None = None
    end = os.fstat(file).st_size
    while position < end:
        header = header_at(file, position)
        name = numbered(header.name) if header else None
        if (
            header is None
            or name is None
            or name.series != series
            or name.number <= contents.last_number
        ):
            # The next blob's position is unknown too, so try every aligned position.
            damaged = position if damaged is None else damaged
            position += ALIGNMENT_BYTES
            continue
        if position + header.file_bytes > end:
            # D3: this is the last blob, and it is incomplete.
            contents.torn = Place(position, position + header.data_position, end)
            break
        if damaged is not None:
            contents.damages.append((damaged, contents.last_number, name.number))
            damaged = None
        place = Place(position, position + header.data_position, position + header.file_bytes)
        if header.is_deleted:
            contents.deleted.append(place)
        else:
            contents.positions[name.number] = place
        contents.last_number = name.number
        position = aligned(position + header.file_bytes)
    return contents


def _mark_deleted(path: Path, places: list[Place]) -> None:
    with opened(path, CHANGE) as file:
        for place in places:
            write_at(file, [DELETED_MAGIC], place.start)
            first = aligned(place.data_start)
            punch_hole(file, first, aligned(place.end) - first)
        sync(file)


@contextlib.contextmanager
def opened(path: Path, flags: int) -> Iterator[int]:
    """Provide the descriptor of a pack."""
    file = open_file(path, flags)
    try:
        yield file
    finally:
        os.close(file)
