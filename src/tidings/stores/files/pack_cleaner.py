"""Removes the remains of deleted blobs from packs.

A deletion punches a hole, which spares the bytes in the block of the blob's header. On a file
system without holes, the whole blob remains until its pack is deleted.

*Scrubbing* overwrites these bytes. *Shrinking* frees their space without holes: it moves the pack's
last blob to a file of its own, truncates the pack, and repeats that. So it needs free space for
only one blob.

    D6  A pack is truncated only while it is closed, and only after every live blob beyond the cut
        is durable in a file of its own, which readers prefer.
"""

import contextlib
import os
from collections.abc import Callable
from itertools import islice
from pathlib import Path

from tidings.errors import Corrupt
from tidings.stores.files.packs import Contents, Packs, Place, aligned, opened, read_contents
from tidings.stores.files.reader import BlobLocation
from tidings.stores.files.system_calls import CHANGE, punch_hole, read_at, sync
from tidings.stores.files.writer import STEP_BYTES, write_fully

FREED_BYTES_MIN = 256 * 1024
"""A pack is not shrunk to free less than this."""

PACKS_PER_STEP = 16
BLOBS_PER_STEP = 16
"""The maximum numbers of packs that are examined, and of blobs that are moved, in one call."""


class PackCleaner:
    """Use it on the thread that deletes blobs. Disk errors are raised as `OSError`."""

    def __init__(self, packs: Packs, unpack: Callable[[BlobLocation], None]) -> None:
        """`unpack` durably copies a blob to a file of its own."""
        self._packs = packs
        self._unpack = unpack
        self._has_holes = False
        # The version at which each pack was scrubbed.
        self._scrubbed: dict[Path, int] = {}
        # The version and the live share at which each pack was not worth shrinking.
        self._kept: dict[Path, tuple[int, float]] = {}

    def unscrubbed(self) -> dict[Path, int]:
        """Return the packs that may hold bytes of deleted blobs, with their versions."""
        versions = self._packs.versions()
        self._scrubbed = dict(self._scrubbed.items() & versions.items())
        return {path: version for path, version in versions.items() if path not in self._scrubbed}

    def scrub(self, path: Path, version: int) -> None:
        """Durably overwrite the deleted blobs of a pack, and a blob that a crash has cut short."""
        with contextlib.suppress(FileNotFoundError), opened(path, CHANGE) as file:
            places, _ = self._scan(path, file)
            if places:
                # The marks must be durable before the data changes.
                sync(file)
                for place in places:
                    _erase(file, place)
                sync(file)
        self._scrubbed[path] = version

    def _scan(self, path: Path, file: int) -> tuple[list[Place], Contents]:
        """Return the dead blobs of a pack, and its contents."""
        # This comes first, because the end of a growing pack may be a put in progress.
        is_closed = self._packs.is_closed(path)
        contents = read_contents(path, file)
        torn = [contents.torn] if contents.torn and is_closed else []
        return [*contents.deleted, *torn], contents

    def shrink(self, live_share: float, spare_bytes: int) -> bool:
        """See `PackedBlobStore`."""
        if self._has_holes:
            return False
        versions = self._packs.versions()
        self._kept = {
            path: (version, share)
            for path, (version, share) in self._kept.items()
            if versions.get(path) == version and share >= live_share
        }
        has_advanced = False
        # Packs with deletions since the start come first.
        paths = sorted(versions.keys() - self._kept.keys(), key=lambda path: -versions[path])
        for path in paths[:PACKS_PER_STEP]:
            # This comes first, so that a pack that fails does not block the others.
            self._kept[path] = versions[path], live_share
            with contextlib.suppress(FileNotFoundError, Corrupt):
                if self._cut_position(path, live_share) is not None:
                    has_shrunk = self._shrink(path, live_share, spare_bytes)
                    del self._kept[path]
                    if has_shrunk:
                        return True
            has_advanced |= path in self._kept
        return has_advanced and len(paths) > PACKS_PER_STEP

    def _cut_position(self, path: Path, live_share: float) -> tuple[int, Contents] | None:
        """Return where the longest end of a pack begins that is sparse enough, and the contents."""
        with opened(path, CHANGE) as file:
            # No pack has data that far from its start.
            self._has_holes = punch_hole(file, 2**40, 1)
            if self._has_holes:
                return None
            dead, contents = self._scan(path, file)
            size_bytes = os.fstat(file).st_size
        end = max((place.end for place in (*dead, *contents.positions.values())), default=0)
        if contents.damages or aligned(end) < size_bytes:
            # The unreadable parts may be live blobs.
            return None
        dead_bytes = sum(place.end - place.start for place in dead)
        for place in dead:
            if dead_bytes >= max(FREED_BYTES_MIN, (1 - live_share) * (end - place.start)):
                return place.start, contents
            dead_bytes -= place.end - place.start
        return None

    def _shrink(self, path: Path, live_share: float, spare_bytes: int) -> bool:
        """Shorten a pack by some blobs; return whether any of them fit the spare space."""
        self._packs.close_pack(path)
        # It may have grown until it was closed.
        cut = self._cut_position(path, live_share)
        if cut is None:
            return True
        position, contents = cut
        live = [place for place in contents.positions.values() if place.start > position]
        ends = [position, *(aligned(place.end) for place in live)]
        has_shrunk = self._packs.truncate(path, ends.pop())
        for place in islice(reversed(live), BLOBS_PER_STEP):
            if place.end - place.start > spare_bytes:
                break
            self._unpack(BlobLocation(path, place.start))
            has_shrunk |= self._packs.truncate(path, ends.pop())
        return has_shrunk


def _erase(file: int, place: Place) -> None:
    """Make the data of a blob read as zeros, without allocating space."""
    end, first_block_end = place.end, aligned(place.data_start)
    if punch_hole(file, first_block_end, aligned(end) - first_block_end):
        end = first_block_end
    for position in range(place.data_start, end, STEP_BYTES):
        data = read_at(file, min(STEP_BYTES, end - position), position)
        if data != (zeros := bytes(len(data))):
            write_fully(file, position, zeros)
