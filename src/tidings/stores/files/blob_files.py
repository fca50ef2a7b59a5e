"""Stores blobs in a folder, using blocking calls.

    blobs/new/<number>        a blob or pack that is being written; removed at the next start
    blobs/<2 digits>/<hash>   a complete blob; its header contains its name
    blobs/packs/              blobs in numbered series: `tidings.stores.files.packs`

    D1  A file gets its final name atomically, only after it is fully synced, and never replaces
        another file.
    D2  A blob counts as stored only when its directory entry is synced too.

A file is named after the SHA-256 of the blob's name, so any string is a valid blob name. The first
two digits select one of 256 subfolders, which keeps each subfolder small.

Files with other names are never read or deleted: the folder may be a link to a disk that the user
shares with other data.
"""

import contextlib
import os
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from hashlib import sha256
from itertools import count
from pathlib import Path

from tidings.errors import Corrupt
from tidings.ports import BlobSpan
from tidings.stores.files.layout import BlobHeader, encode_header
from tidings.stores.files.pack_cleaner import PackCleaner
from tidings.stores.files.packs import Numbered, Packs, numbered, opened
from tidings.stores.files.ranges import FileRange, read_ranges
from tidings.stores.files.reader import (
    BlobLocation,
    Salvaged,
    check_blob,
    read_data,
    read_header,
    read_unverified,
    salvage_data,
)
from tidings.stores.files.system_calls import CREATE, READ, open_file, remove, sync_folder
from tidings.stores.files.writer import write_blob

KNOWN_BLOBS_MAX = 8192
"""The number of blobs whose locations are cached. One call may add its blobs beyond this limit."""

SUBFOLDER_MODE = 0o770
"""The data folder decides whether the group has access. It does not protect a linked folder."""

_UNFINISHED_NAME = re.compile(r"[0-9]+")
_SHARD_NAME = re.compile(r"[0-9a-f]{2}")


class BlobFiles:
    """A folder of blobs. Thread-safe; disk errors are raised as `OSError`."""

    def __init__(self, folder: Path, packed: str | None = None) -> None:
        """Open a folder without writing to it.

        Blobs whose names start with `packed` and end in a number go into packs. None disables
        packs.
        """
        self._folder = folder
        self._new = folder / "new"
        self._numbers = count()
        # The two-digit subfolders whose directory entries are known to be durable.
        self._synced: dict[str, bool] = {}
        self._packed = packed
        self._packs = Packs(folder / "packs")
        self.cleaner = PackCleaner(self._packs, self._unpack)
        # The locations of recently read blobs. The dictionary is replaced instead of cleared, so
        # that a read in progress cannot add a blob that has just been deleted.
        self._data_ranges: dict[str, FileRange] = {}

    @property
    def is_prepared(self) -> bool:
        """Whether the folder was prepared before."""
        return self._new.exists()

    def prepare(self) -> None:
        """Create the folder if needed, and remove unfinished files.

        Raises:
            OSError: It cannot be created or used.
        """
        for folder in (self._folder, self._new, self._packs.folder):
            folder.mkdir(SUBFOLDER_MODE, parents=True, exist_ok=True)
        sync_folder(self._folder)
        sync_folder(self._folder.parent)
        for leftover in _named(self._new, _UNFINISHED_NAME):
            remove(leftover)

    def clear(self) -> None:
        """Delete all blobs of a folder that is not in use, without syncing. The folders stay."""
        for path in (*self._packs.paths(), *self._separate_files()):
            remove(path)

    def close(self) -> None:
        """Close all open files."""
        self._packs.close()

    def path(self, name: str) -> Path:
        """Return the path of the blob with this name, if it has a file of its own."""
        digest = sha256(name.encode()).hexdigest()
        return self._folder / digest[:2] / digest

    def put(self, name: str, data: bytes) -> None:
        """Store a blob durably, unless it already exists.

        Raises:
            OSError: The blob may not be stored, but it is never stored partially.
        """
        header = encode_header(name, data)
        place = self._numbered_for_packs(name)
        if place is None or not self._packs.put(place, header, data):
            self._put_file(name, header, data)

    def _unpack(self, place: BlobLocation) -> None:
        """Copy a blob from its pack to a file of its own."""
        with opened(place.path, READ) as file:
            header = read_header(file, place.position, f"a blob of pack {place.path.name}")
            data = read_data(file, place.position, header)
        self._put_file(header.name, encode_header(header.name, data), data)

    def shrink(self, live_share: float, spare_bytes: int) -> bool:
        """See `PackedBlobStore`."""
        has_advanced = self.cleaner.shrink(live_share, spare_bytes)
        if has_advanced:
            self._data_ranges = {}
        return has_advanced

    def _put_file(self, name: str, header: bytes, data: bytes) -> None:
        path = self.path(name)
        # Even if the file exists, its directory entry may not be durable yet (D2). Retrying a
        # failed folder sync is safe, unlike a file sync: the file system's journal has failed, and
        # rejects all further writes.
        if not path.exists():
            self._store(path, header, data)
        sync_folder(path.parent)
        if path.parent.name not in self._synced:
            sync_folder(self._folder)
            self._synced[path.parent.name] = True

    def put_many(self, blobs: Mapping[str, bytes]) -> None:
        """Store blobs like `put`, but with one new pack and one file sync for each series.

        Raises:
            OSError: Some blobs may not be stored, but none is stored partially.
        """
        by_series: dict[str, dict[int, str]] = {}
        for name, data in blobs.items():
            if place := self._numbered_for_packs(name):
                by_series.setdefault(place.series, {})[place.number] = name
            else:
                self.put(name, data)
        for series, names in by_series.items():
            encoded = {
                number: (encode_header(name, blobs[name]), blobs[name])
                for number, name in names.items()
            }
            with self._temporary_path() as new:
                left_out = self._packs.put_whole(series, encoded, new)
            for name in (names[number] for number in left_out):
                if not self._is_intact_in_pack(name):
                    self.put(name, blobs[name])

    def _numbered_for_packs(self, name: str) -> Numbered | None:
        is_packed = self._packed is not None and name.startswith(self._packed)
        return numbered(name) if is_packed else None

    def _is_intact_in_pack(self, name: str) -> bool:
        try:
            return not self.path(name).exists() and self.get(name) is not None
        except Corrupt:
            return False

    @contextlib.contextmanager
    def _temporary_path(self) -> Iterator[Path]:
        new = self._new / str(next(self._numbers))
        try:
            yield new
        finally:
            with contextlib.suppress(FileNotFoundError):
                remove(new)

    def _store(self, path: Path, header: bytes, data: bytes) -> None:
        if path.parent.name not in self._synced:
            # Create the subfolder first, so that the file's sync covers it too.
            path.parent.mkdir(SUBFOLDER_MODE, exist_ok=True)
        with self._temporary_path() as new:
            file = os.open(new, CREATE, 0o644)
            try:
                write_blob(file, 0, header, data)
            finally:
                os.close(file)
            with contextlib.suppress(FileExistsError):
                os.link(new, path)

    def get(self, name: str) -> bytes | None:
        """Return a blob's verified bytes, or None if it does not exist.

        Raises:
            Corrupt: The bytes fail their checksum.
            OSError: They cannot be read.
        """
        return self._read(name, read_data)

    def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """Return a verified range of a blob, or None if the blob does not exist.

        Raises:
            Corrupt: The bytes fail their checksum.
            OSError: They cannot be read.
        """
        return self._read(name, partial(read_data, first=position, size_bytes=size_bytes))

    def get_unverified(self, name: str, position: int, size_bytes: int) -> bytes | None:
        """Like `get_range`, but verify only the blob's header."""
        return self._read(name, partial(read_unverified, first=position, size_bytes=size_bytes))

    def get_ranges(self, spans: Sequence[BlobSpan]) -> bytes | None:
        """Return the concatenated, unverified bytes of spans; None if a span cannot be read.

        Raises:
            OSError: A blob cannot be located.
        """
        if len(self._data_ranges) > KNOWN_BLOBS_MAX:
            self._data_ranges = {}
        data_ranges = self._data_ranges
        ranges: list[FileRange] = []
        for name, position, size_bytes in spans:
            if (data_range := data_ranges.get(name)) is None:
                if (data_range := self._data_range(name)) is None:
                    return None
                data_ranges[name] = data_range
            path, start, data_bytes = data_range
            if position + size_bytes > data_bytes:
                return None
            ranges.append((path, start + position, size_bytes))
        return read_ranges(tuple(ranges))

    def _data_range(self, name: str) -> FileRange | None:
        """Return the location of a blob's data; None if the blob is missing or damaged."""
        number = numbered(name)
        if number and (data_range := self._packs.data_range(number)):
            return data_range
        with contextlib.suppress(Corrupt), self._opened(name) as blob:
            if blob is not None:
                _, (path, position), header = blob
                return bytes(path), position + header.data_position, header.data_bytes
        return None

    def salvage(self, name: str) -> Salvaged | None:
        """Return the undamaged blocks of a blob, or None if it does not exist.

        Raises:
            Corrupt: Its header is damaged.
            OSError: It cannot be read.
        """
        return self._read(name, salvage_data)

    def _read[T](self, name: str, read: Callable[[int, int, BlobHeader], T]) -> T | None:
        try:
            return self._read_once(name, read)
        except Corrupt:
            # If the blob was deleted during the read, its header is marked by now (D5).
            return self._read_once(name, read)

    def _read_once[T](self, name: str, read: Callable[[int, int, BlobHeader], T]) -> T | None:
        with self._opened(name) as blob:
            if blob is None:
                return None
            file, place, header = blob
            return read(file, place.position, header)

    @contextlib.contextmanager
    def _opened(self, name: str) -> Iterator[tuple[int, BlobLocation, BlobHeader] | None]:
        """Provide a blob's open file, location and verified header; None if it does not exist."""
        found = self._open(name)
        if found is None:
            yield None
            return
        file, place = found
        try:
            header = read_header(file, place.position, f"blob {name}")
            if header.name != name:
                raise Corrupt(f"blob {name} is damaged: found blob {header.name} instead")
            yield None if header.is_deleted else (file, place, header)
        finally:
            os.close(file)

    def _open(self, name: str) -> tuple[int, BlobLocation] | None:
        """Open the file that contains a blob; return its descriptor and the blob's location."""
        path = self.path(name)
        # A separate file takes precedence over what a crash left in a pack.
        with contextlib.suppress(FileNotFoundError):
            return open_file(path, READ), BlobLocation(path)
        number = numbered(name)
        place = self._packs.find(number) if number else None
        if place is not None:
            with contextlib.suppress(FileNotFoundError):
                return open_file(place.path, READ), place
        # It may have left its pack meanwhile (D6).
        with contextlib.suppress(FileNotFoundError):
            return open_file(path, READ), BlobLocation(path)
        return None

    def delete(self, *names: str) -> None:
        """Durably remove blobs, if they exist.

        Raises:
            OSError: The blobs may still exist, or reappear after a crash.
        """
        try:
            for path in map(self.path, names):
                with contextlib.suppress(FileNotFoundError):
                    remove(path)
                    sync_folder(path.parent)
            self._packs.delete(filter(None, map(numbered, names)))
        finally:
            self._data_ranges = {}

    def places(self) -> Iterator[BlobLocation]:
        """Yield the location of each blob for `check`, in a stable order."""
        yield from map(BlobLocation, self._separate_files())
        yield from self._packs.places()

    def _separate_files(self) -> Iterator[Path]:
        for shard in _named(self._folder, _SHARD_NAME):
            yield from _named(shard, re.compile(shard.name + "[0-9a-f]{62}"))

    def torn_blob(self, place: BlobLocation) -> str | None:
        """Return the name of a damaged blob if a power loss explains the damage, else None.

        This applies to the last blob of a pack if its put did not return: the file system may have
        persisted the header and the file size, but not all data blocks.

        Raises:
            OSError: It cannot be read.
        """
        return self._packs.torn_blob(place) if place.path.parent == self._packs.folder else None

    def check(self, place: BlobLocation) -> str:
        """Read and verify a whole blob, and return its name.

        Raises:
            Corrupt: It is damaged, or in the wrong file.
            OSError: It cannot be read.
        """
        name = check_blob(place)
        if place.path.parent != self._packs.folder and place.path != self.path(name):
            raise Corrupt(f"blob {name} is in {place.path.name}, where it does not belong")
        return name


def _named(folder: Path, pattern: re.Pattern[str]) -> list[Path]:
    """Return the sorted entries of a folder whose names match, or nothing if it is no folder."""
    paths = folder.iterdir() if folder.is_dir() else ()
    return sorted(path for path in paths if pattern.fullmatch(path.name))
