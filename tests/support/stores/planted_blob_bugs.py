"""Blob stores that each have one bug, and the check that must catch it."""

import asyncio
import unicodedata
from collections.abc import Callable, Sequence
from random import Random

from tests.support.stores.slow_services import SlowCaller, SlowWire
from tidings.ports import BlobStore
from tidings.stores.maelstrom_kv import MaelstromBlobStore
from tidings.stores.memory import MemoryBlobStore

MakeClients = Callable[[int, int], Sequence[BlobStore]]

BUGS: list[tuple[str, str, MakeClients]] = []
"""The check that must catch each bug, the bug's name, and the store."""


class BuggyBlobStore(MemoryBlobStore):
    """The base class of the buggy in-memory stores."""

    @classmethod
    def clients(cls, count: int, _seed: int) -> Sequence[BlobStore]:
        return [cls()] * count


def caught_by[B: type["BuggyBlobStore"]](check: str) -> Callable[[B], B]:
    def register(bug: B) -> B:
        BUGS.append((check, bug.__name__, bug.clients))
        return bug

    return register


@caught_by("blob_that_was_never_put_is_missing")
class FindsByPrefix(BuggyBlobStore):
    async def get(self, name: str) -> bytes | None:
        return next(
            (data for stored_name, data in self._blobs.items() if stored_name.startswith(name)),
            None,
        )


@caught_by("blob_that_was_never_put_is_missing")
class ReturnsEmptyBytesForMissingBlob(BuggyBlobStore):
    async def get(self, name: str) -> bytes | None:
        return self._blobs.get(name, b"")


@caught_by("blob_is_found_by_its_writer")
class AcknowledgesPutEarly(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        asyncio.get_running_loop().call_soon(self._blobs.__setitem__, name, data)


@caught_by("blob_is_found_by_its_writer")
class CachesMisses(BuggyBlobStore):
    def __init__(self) -> None:
        super().__init__()
        self._missing: dict[str, None] = {}

    async def get(self, name: str) -> bytes | None:
        data = None if name in self._missing else self._blobs.get(name)
        if data is None:
            self._missing[name] = None
        return data


@caught_by("second_put_leaves_one_whole_version")
class OverwritesWithoutTruncating(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        self._blobs[name] = data + self._blobs.get(name, b"")[len(data) :]


@caught_by("blob_is_found_by_every_other_client")
class IsolatesClients(BuggyBlobStore):
    @classmethod
    def clients(cls, count: int, _seed: int) -> Sequence[BlobStore]:
        return [cls() for _ in range(count)]


class TrustsStaleMiss(MaelstromBlobStore):
    """Treats a miss in seq-kv as final, although the read may be stale."""

    async def get(self, name: str) -> bytes | None:
        text = await self._kv.read(self._blob_key(name))
        return None if text is None else await super().get(name)

    @classmethod
    def clients(cls, count: int, seed: int) -> Sequence[BlobStore]:
        wire = SlowWire(seed, late_chance=0)
        names = [f"n{number}" for number in range(count)]
        return [cls(SlowCaller(wire, name), "journal", name, Random(name)) for name in names]


BUGS.append(
    ("blob_is_found_by_every_other_client", TrustsStaleMiss.__name__, TrustsStaleMiss.clients)
)


@caught_by("blob_that_is_put_again_stays")
class AppendsOnSecondPut(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        self._blobs[name] = self._blobs.get(name, b"") + data


@caught_by("blobs_of_every_size_come_back_byte_for_byte")
class TruncatesBlobs(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        await super().put(name, data[:65_535])


@caught_by("blobs_of_every_size_come_back_byte_for_byte")
class TreatsEmptyBlobAsMissing(BuggyBlobStore):
    async def get(self, name: str) -> bytes | None:
        return self._blobs.get(name) or None


@caught_by("blobs_of_every_size_come_back_byte_for_byte")
class StripsTrailingWhitespace(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        await super().put(name, data.rstrip())


@caught_by("blobs_of_different_names_are_different")
class NormalizesNames(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        self._blobs[unicodedata.normalize("NFC", name)] = data

    async def get(self, name: str) -> bytes | None:
        return await super().get(unicodedata.normalize("NFC", name))


@caught_by("blob_that_is_deleted_while_it_is_read_is_whole_or_missing")
class ReadsInTwoSteps(BuggyBlobStore):
    async def get(self, name: str) -> bytes | None:
        half = len(self._blobs.get(name, b"")) // 2
        begin = await self.get_range(name, 0, half)
        await asyncio.sleep(0)
        end = await self.get_range(name, half, half + 1)
        return None if begin is None else begin + (end or b"")


@caught_by("ranges_are_slices_of_the_blob")
class TreatsSizeAsEnd(BuggyBlobStore):
    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        data = self._blobs.get(name)
        return None if data is None else data[position:size_bytes]


@caught_by("ranges_are_slices_of_the_blob")
class PadsRanges(BuggyBlobStore):
    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        data = await super().get_range(name, position, size_bytes)
        return None if data is None else data.ljust(min(size_bytes, 100), b"\0")


@caught_by("range_of_a_missing_blob_is_missing")
class ReturnsEmptyRangeForMissingBlob(BuggyBlobStore):
    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        return self._blobs.get(name, b"")[position : position + size_bytes]


@caught_by("blob_that_is_deleted_stays_gone")
class DeletesNothing(BuggyBlobStore):
    async def delete(self, name: str) -> None:
        pass


@caught_by("blob_that_is_deleted_stays_gone")
class DeletesByPrefix(BuggyBlobStore):
    async def delete(self, name: str) -> None:
        self._blobs = {
            stored_name: data
            for stored_name, data in self._blobs.items()
            if stored_name[:6] != name[:6]
        }


@caught_by("blob_that_is_deleted_stays_gone")
class DeletesDespiteCanDeleteFalse(BuggyBlobStore):
    can_delete = False


@caught_by("blob_that_is_deleted_stays_gone")
class ServesRangesOfDeletedBlobs(BuggyBlobStore):
    def __init__(self) -> None:
        super().__init__()
        self._undeleted: dict[str, bytes] = {}

    async def put(self, name: str, data: bytes) -> None:
        await super().put(name, data)
        self._undeleted[name] = data

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        data = self._undeleted.get(name)
        return None if data is None else data[position : position + size_bytes]


@caught_by("blob_may_be_deleted_twice_or_never_have_been")
class FailsToDeleteMissingBlob(BuggyBlobStore):
    async def delete(self, name: str) -> None:
        del self._blobs[name]


@caught_by("store_with_a_blob_is_not_empty")
class CountsOnlyOneFolder(BuggyBlobStore):
    async def is_empty(self) -> bool:
        return not any(name.startswith("data/") for name in self._blobs)


@caught_by("deletes_that_race_are_linearizable")
class DeletesLater(BuggyBlobStore):
    async def delete(self, name: str) -> None:
        async def later() -> None:
            await asyncio.sleep(0.003)
            self._blobs.pop(name, None)

        self._tasks.append(asyncio.get_running_loop().create_task(later()))

    def __init__(self) -> None:
        super().__init__()
        self._tasks: list[asyncio.Task[None]] = []


@caught_by("deletes_that_race_are_linearizable")
class PutsInTwoSteps(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        self._blobs[name] = data[:3]
        await asyncio.sleep(0.003)
        self._blobs[name] = data


@caught_by("puts_and_gets_that_race_are_linearizable")
class ServesStaleRanges(BuggyBlobStore):
    def __init__(self) -> None:
        super().__init__()
        self._old: dict[str, bytes] = {}

    async def get_range(self, name: str, position: int, size_bytes: int) -> bytes | None:
        data = self._old.get(name)
        if name in self._blobs:
            self._old[name] = self._blobs[name]
        return None if data is None else data[position : position + size_bytes]


@caught_by("puts_and_gets_that_race_are_linearizable")
class WritesInTwoSteps(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        self._blobs[name] = data[:3]
        await asyncio.sleep(0.003)
        self._blobs[name] = data


@caught_by("puts_and_gets_that_race_are_linearizable")
class DeletesBeforeSecondPut(BuggyBlobStore):
    async def put(self, name: str, data: bytes) -> None:
        self._blobs.pop(name, None)
        await asyncio.sleep(0.003)
        self._blobs[name] = data
