"""The contract suite for blob stores: sequential examples, and linearizability under races."""

import asyncio
import contextlib
from enum import StrEnum
from functools import partial
from random import Random

from tidings.errors import Corrupt, Unavailable
from tidings.ports import NAME_CHARACTERS_MAX, BlobStore, SearchableBlobStore
from tidings.store_wrappers import (
    BlobStoreWrapper,
)
from tidings.testing.contract.check import (
    Check,
    ContractError,
    Make,
    Trial,
    first_contract_error,
    named,
    require,
    require_equal,
)
from tidings.testing.contract.history import History, RecordingBlobStore
from tidings.testing.contract.unreliable_stores import FaultyLink, retry_read

ROUNDS = 20
"""The number of blobs per visibility check, since a stale read does not occur every time."""

CONCURRENT_DELETES = 50
"""The number of deletes that race with readers. Few of them hit the critical moment."""

RACE_BLOBS = 12
RACE_GETS = 40
RANGE_CHANCE = 0.3

RANGED_BYTES = 200_001
"""The size of the blob for range reads: larger than any block that a store may use."""

MEBIBYTE = 1024 * 1024


class BlobPromise(StrEnum):
    """Quotations from `tidings.ports.BlobStore`."""

    PUT = "Once a put has returned, every later get by any client finds the blob."
    REPEAT = "Repeating a put with the same data is harmless."
    OTHER = "A put with other data either replaces the whole blob or has no effect."
    AGAIN = "After a delete, it stores the new data."
    GET = "Return a blob's bytes, or None if it definitely did not exist when the call began."
    MISS = "If a store's reads can be stale, the adapter confirms a miss before it returns None."
    LASTING = "Once any client has read a blob, it is visible to all clients until it is deleted."
    RANGE = "`get_range` returns a slice of the result of `get`,"
    RANGE_MISS = "and None if `get` returns None."
    DELETE = "stays deleted for every client, unless a put that is still in flight restores it."
    DELETE_NONE = "A missing blob is not an error."
    CANNOT_DELETE = "If not, `delete` does nothing."
    EMPTY = "Return whether this journal has no blobs at all."
    NAMES = "A name is any non-empty string without NUL."


BlobTrial = Trial[BlobStore]


async def blob_that_was_never_put_is_missing(trial: BlobTrial) -> None:
    """A blob is missing even if other blobs share a prefix with its name."""
    writer, *_ = trial.clients
    for name in ("x", "a", "a/b", "a/b/c/d"):
        for store in trial.clients:
            await _require(store, name, None, BlobPromise.GET)
    await writer.put("a/b/c", b"1")
    for name in ("x", "a", "a/b", "a/b/c/d", "a/b/"):
        for store in trial.clients:
            await _require(store, name, None, BlobPromise.GET)


async def blob_is_found_by_its_writer(trial: BlobTrial) -> None:
    """A client reads its own put, even after an earlier miss."""
    for number, store in enumerate([*trial.clients] * ROUNDS):
        name = f"blob/{number}"
        await _require(store, name, None, BlobPromise.GET)
        await store.put(name, b"%d" % number)
        await _require(store, name, b"%d" % number, BlobPromise.PUT)


async def blob_is_found_by_every_other_client(trial: BlobTrial) -> None:
    """Other clients find a blob once the put returns, even read-only ones that missed before."""
    writer, *others = trial.clients
    for number in range(ROUNDS):
        name = f"blob/{number}"
        for store in others:
            await _require(store, name, None, BlobPromise.GET)
        await writer.put(name, b"%d" % number)
        for store in others:
            await _require(store, name, b"%d" % number, BlobPromise.MISS)


async def blob_that_is_put_again_stays(trial: BlobTrial) -> None:
    """Puts are idempotent: a timed-out put is retried, and the original may arrive late."""
    for _ in range(3):
        for store in trial.clients:
            await store.put("x", b"same")
            for reader in trial.clients:
                await _require(reader, "x", b"same", BlobPromise.REPEAT)


async def second_put_leaves_one_whole_version(trial: BlobTrial) -> None:
    """After a restore, a name of an earlier format level may be put with other data."""
    first_writer, *_, second_writer = trial.clients
    for name, first, second in (
        ("index/0", b"the first version", b"shorter"),
        ("index/1", b"short", b"the second version"),
    ):
        await first_writer.put(name, first)
        await second_writer.put(name, second)
        kept = second if await second_writer.get(name) == second else first
        await _require(second_writer, name, kept, BlobPromise.OTHER)
        await _require_range(second_writer, name, (2, 100), kept[2:], BlobPromise.OTHER)
        if second_writer.can_delete:
            await second_writer.delete(name)
            await second_writer.put(name, second)
            for store in trial.clients:
                await _require(store, name, second, BlobPromise.AGAIN)


async def blobs_of_every_size_come_back_byte_for_byte(trial: BlobTrial) -> None:
    """Blobs from 0 bytes to 1 MiB, with every byte value, are returned unchanged."""
    writer, reader, *_ = trial.clients
    rng = trial.random("data")
    blobs = [b"", b"\0", b"\xff\xfe\n\r\n ", "ü".encode(), bytes(range(256))]
    blobs += [rng.randbytes(size) for size in (1, 4095, 4097, 65_536, MEBIBYTE)]
    for number, data in enumerate(blobs):
        await writer.put(f"{number}", data)
        await _require(reader, f"{number}", data, BlobPromise.GET)
        await _require(writer, f"{number}", data, BlobPromise.GET)


async def blobs_of_different_names_are_different(trial: BlobTrial) -> None:
    """Names are compared exactly, including slashes, spaces and non-ASCII characters."""
    writer, reader, *_ = trial.clients
    names = ["a", "a/b", "a/b/c", "A", "a b", "a%2Fb", "a\\b", "ü", "u\u0308", "雪/❄", "."]
    names.append("n" * NAME_CHARACTERS_MAX)
    for name in names:
        await _require(reader, name, None, BlobPromise.NAMES)
        await writer.put(name, name.encode())
    for name in names:
        await _require(reader, name, name.encode(), BlobPromise.NAMES)


async def ranges_are_slices_of_the_blob(trial: BlobTrial) -> None:
    """Ranges may be unaligned or empty, and may reach or start beyond the end."""
    writer, reader, *_ = trial.clients
    data = trial.random("data").randbytes(RANGED_BYTES)
    await writer.put("x", data)
    await writer.put("empty", b"")
    positions = [0, 1, 4095, 4096, 65_535, 65_537, RANGED_BYTES - 1, RANGED_BYTES, RANGED_BYTES + 9]
    for position in positions:
        for size_bytes in (0, 1, 100, 4096, 70_000, 2 * RANGED_BYTES):
            expected = data[position : position + size_bytes]
            await _require_range(reader, "x", (position, size_bytes), expected)
            await _require_range(writer, "empty", (position, size_bytes), b"")


async def range_of_a_missing_blob_is_missing(trial: BlobTrial) -> None:
    """Any range of a missing blob is None, even an empty one, and the miss is not cached."""
    writer, *_ = trial.clients
    for number, store in enumerate(trial.clients):
        name = f"blob/{number}"
        for span in ((0, 0), (0, 1), (5, 10)):
            await _require_range(store, name, span, None)
        await writer.put(name, b"0123456789")
        await _require_range(store, name, (5, 10), b"56789")


async def blob_that_is_deleted_stays_gone(trial: BlobTrial) -> None:
    """A delete affects every client and no other blob, or nothing if it is unsupported."""
    for number, store in enumerate(trial.clients):
        name = f"blob/{number}"
        for other in (name, f"{name}/x", "blob"):
            await store.put(other, b"data")
        await _require(store, name, b"data", BlobPromise.PUT)
        await store.delete(name)
        for reader in trial.clients:
            if store.can_delete:
                await _require(reader, name, None, BlobPromise.DELETE)
                await _require_range(reader, name, (0, 2), None, BlobPromise.DELETE)
            else:
                await _require(reader, name, b"data", BlobPromise.CANNOT_DELETE)
            for other in (f"{name}/x", "blob"):
                await _require(reader, other, b"data", BlobPromise.DELETE)


async def blob_may_be_deleted_twice_or_never_have_been(trial: BlobTrial) -> None:
    """A delete that timed out is retried, perhaps by another client."""
    await trial.clients[0].put("x", b"data")
    for name in ("x", "never"):
        for store in (*trial.clients, *trial.clients):
            try:
                await store.delete(name)
            except Unavailable:
                raise
            except Exception as error:
                raise ContractError(f'"{BlobPromise.DELETE_NONE}" is broken: {error!r}') from error


async def store_with_a_blob_is_not_empty(trial: BlobTrial) -> None:
    """A searchable store finds a blob under any name."""
    writer, reader, *_ = trial.clients
    if not isinstance(reader, SearchableBlobStore):
        return
    for name in ("x", "a/b/1", "data/a/1"):
        is_empty = await reader.is_empty()
        require(condition=is_empty, promise=BlobPromise.EMPTY, observed="a new store is not empty")
        await writer.put(name, b"data")
        is_empty = await reader.is_empty()
        require(
            condition=not is_empty,
            promise=BlobPromise.EMPTY,
            observed=f"the blob {name} was missed",
        )
        if not writer.can_delete:
            return
        await writer.delete(name)


async def blob_that_is_deleted_while_it_is_read_is_whole_or_missing(trial: BlobTrial) -> None:
    """A client may still read a blob while another one deletes it."""
    deleter, *readers = trial.clients
    data = trial.random("data").randbytes(RANGED_BYTES)

    async def read_until(name: str, deleted: asyncio.Event, store: BlobStore) -> None:
        is_last = False
        while not is_last:
            is_last = deleted.is_set()
            try:
                result = await store.get(name)
            except Corrupt as error:
                text = f'"{BlobPromise.GET}" is broken during a delete: {error}'
                raise ContractError(text) from error
            if result is not None:
                require_equal(result, data, BlobPromise.GET, of=f"get({name!r}) during a delete")
            await asyncio.sleep(0)

    for number in range(CONCURRENT_DELETES):
        name, deleted = f"blob/{number}", asyncio.Event()
        await deleter.put(name, data)
        with first_contract_error():
            async with asyncio.TaskGroup() as tasks:
                for store in readers:
                    tasks.create_task(read_until(name, deleted, store))
                await asyncio.sleep(0)
                await deleter.delete(name)
                deleted.set()


async def puts_and_gets_that_race_are_linearizable(trial: BlobTrial) -> None:
    """Clients put and get the same blobs over lossy, slow links."""
    history = History()
    async with asyncio.TaskGroup() as tasks:
        for number, store in enumerate(trial.clients):
            for part in (_put_all, _get_any):
                rng = trial.random(f"{part.__name__} {number}")
                link = FaultyLink(rng, tasks)
                client = RecordingBlobStore(BlobStoreWrapper(store, link.call), history)
                tasks.create_task(part(client, rng))
    for store in trial.clients:
        client = RecordingBlobStore(store, history)
        for number in range(RACE_BLOBS):
            await retry_read(partial(client.get, f"{number}"))
    history.judge(BlobPromise.LASTING)


async def _put_all(store: RecordingBlobStore, rng: Random) -> None:
    for number in rng.sample(range(RACE_BLOBS), RACE_BLOBS):
        with contextlib.suppress(Unavailable):
            await store.put(f"{number}", b"blob %d" % number)


async def _get_any(store: RecordingBlobStore, rng: Random) -> None:
    for _ in range(RACE_GETS):
        with contextlib.suppress(Unavailable):
            name = f"{rng.randrange(RACE_BLOBS)}"
            if rng.random() < RANGE_CHANCE:
                await store.get_range(name, rng.randrange(8), rng.randrange(8))
            else:
                await store.get(name)


async def deletes_that_race_are_linearizable(trial: BlobTrial) -> None:
    """Clients put, get and delete the same blobs over lossy, slow links."""
    history = History()
    async with asyncio.TaskGroup() as tasks:
        for number, store in enumerate(trial.clients):
            for part in (_put_all, _get_any, _delete_all):
                rng = trial.random(f"{part.__name__} {number}")
                link = FaultyLink(rng, tasks)
                client = RecordingBlobStore(BlobStoreWrapper(store, link.call), history)
                tasks.create_task(part(client, rng))
    for store in trial.clients:
        client = RecordingBlobStore(store, history)
        for number in range(RACE_BLOBS):
            await retry_read(partial(client.get, f"{number}"))
    can_delete = trial.clients[0].can_delete
    history.judge(BlobPromise.DELETE if can_delete else BlobPromise.CANNOT_DELETE)


async def _delete_all(store: RecordingBlobStore, rng: Random) -> None:
    for number in rng.sample(range(RACE_BLOBS), RACE_BLOBS):
        with contextlib.suppress(Unavailable):
            await store.delete(f"{number}")


async def _require(store: BlobStore, name: str, data: bytes | None, promise: str) -> None:
    require_equal(await store.get(name), data, promise, of=f"get({name!r:.20})")


async def _require_range(
    store: BlobStore,
    name: str,
    span: tuple[int, int],
    data: bytes | None,
    promise: str | None = None,
) -> None:
    promise = promise or (BlobPromise.RANGE_MISS if data is None else BlobPromise.RANGE)
    actual = await store.get_range(name, *span)
    require_equal(actual, data, promise, of=f"get_range({name!r:.20}, {span[0]}, {span[1]})")


def blob_store_checks() -> dict[str, Check[BlobStore]]:
    """Return all blob store checks by name.

    The examples require a store that responds in time. The checks whose names end in `linearizable`
    also tolerate `Unavailable`.
    """
    return named(
        blob_that_was_never_put_is_missing,
        blob_is_found_by_its_writer,
        blob_is_found_by_every_other_client,
        blob_that_is_put_again_stays,
        second_put_leaves_one_whole_version,
        blobs_of_every_size_come_back_byte_for_byte,
        blobs_of_different_names_are_different,
        ranges_are_slices_of_the_blob,
        range_of_a_missing_blob_is_missing,
        blob_that_is_deleted_stays_gone,
        blob_may_be_deleted_twice_or_never_have_been,
        store_with_a_blob_is_not_empty,
        blob_that_is_deleted_while_it_is_read_is_whole_or_missing,
        puts_and_gets_that_race_are_linearizable,
        deletes_that_race_are_linearizable,
    )


async def check_blob_store(make: Make[BlobStore], seed: int = 0) -> None:
    """Run every check, each on a new store.

    Raises:
        ContractError: The store violates the contract.
    """
    for check in blob_store_checks().values():
        await check(make, seed)
