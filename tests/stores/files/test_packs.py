"""Packs, which store several blobs in one file: lookup, crashes, disk failures and deletion."""

import asyncio
import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from random import Random
from threading import Event
from typing import Any
from unittest import mock

import pytest

from tests.support.stores.real_loop import open_file_blobs, run_real
from tidings.errors import Corrupt, Unavailable
from tidings.stores.files import packs, reader, system_calls
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.files.layout import encode_header
from tidings.stores.files.packs import ALIGNMENT_BYTES, Packs, numbered

BLOB_COUNT = 6


def name_of(number: int) -> str:
    return f"data/n0/{number}"


def data_of(number: int) -> bytes:
    """Return data whose size varies around the block boundaries."""
    return Random(number).randbytes((0, 1, 4096, 16_384, 50_000, 100_001)[number % 6])


def open_blob_files(folder: Path) -> BlobFiles:
    files = BlobFiles(folder, "data/")
    files.prepare()
    return files


def create_blobs(folder: Path, count: int = BLOB_COUNT) -> BlobFiles:
    files = open_blob_files(folder)
    for number in range(count):
        files.put(name_of(number), data_of(number))
    return files


def files_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.rglob("*") if path.is_file())


def present_blobs(files: BlobFiles, count: int = BLOB_COUNT) -> list[int]:
    """Return the numbers of the blobs that exist, and assert that each is intact."""
    present = []
    for number in range(count):
        data = files.get(name_of(number))
        if data is not None:
            assert data == data_of(number)
            present.append(number)
    return present


def open_fd_count() -> int:
    return sum(1 for _ in Path("/dev/fd").iterdir())


def test_blobs_of_one_series_share_a_pack(tmp_path: Path) -> None:
    files = create_blobs(tmp_path)
    (pack,) = files_in(tmp_path)
    assert pack.parent.name == "packs"
    for store in (files, BlobFiles(tmp_path), open_blob_files(tmp_path)):
        assert present_blobs(store) == [*range(BLOB_COUNT)]
        assert store.get_range(name_of(5), 70_000, 50) == data_of(5)[70_000:70_050]
        assert store.get(name_of(BLOB_COUNT)) is None
        assert store.get("data/n1/2") is None
        assert list(map(store.check, store.places())) == [name_of(n) for n in range(BLOB_COUNT)]


def test_scattered_ranges_equal_single_ones(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(packs, "PACK_BYTES_MAX", 100_000)
    files = create_blobs(tmp_path, 20)
    files.put("page/1", data_of(5))
    files.delete(name_of(4))
    names = [*map(name_of, range(21)), "page/1", "data/n1/3"]
    spans = [(name, start, size) for name in names for start, size in ((0, 9), (4000, 20_000))]
    Random(0).shuffle(spans)
    open_files = open_fd_count()
    for store in (files, BlobFiles(tmp_path)):
        expected = {span: store.get_range(*span) or b"" for span in spans}
        complete = [span for span in spans if len(expected[span]) == span[2]]
        assert 10 < len(complete) < len(spans)
        assert store.get_ranges(complete) == b"".join(map(expected.get, complete))
        for span in set(spans) - set(complete):
            assert store.get_ranges([*complete, span]) is None
    assert open_fd_count() == open_files


def test_scattered_read_prefers_the_file_that_replaced_a_torn_blob(tmp_path: Path) -> None:
    create_blobs(tmp_path).close()
    (pack,) = files_in(tmp_path)
    pack.write_bytes(pack.read_bytes()[:-100] + bytes(100))
    files = open_blob_files(tmp_path)
    files.put(name_of(5), data_of(5))
    assert files.get_ranges([(name_of(5), 0, len(data_of(5)))]) == data_of(5)


def test_scattered_read_forgets_the_location_of_a_deleted_blob(tmp_path: Path) -> None:
    files = create_blobs(tmp_path)
    spans = [(name_of(5), 10_000, 100)]
    assert files.get_ranges(spans) == data_of(5)[10_000:10_100]
    files.delete(name_of(5))
    assert files.get_ranges(spans) is None


def test_put_waits_neither_for_a_scan_nor_for_a_deletion(tmp_path: Path) -> None:
    files = create_blobs(tmp_path)
    with ThreadPoolExecutor(1) as pool, files._packs._looking, files._packs._deleting:
        pool.submit(files.put, name_of(6), data_of(6)).result(timeout=60)
    assert present_blobs(files, 7) == [*range(7)]


def test_concurrent_deletions_share_a_sync_but_not_an_error(tmp_path: Path, monkeypatch) -> None:
    syncs = []

    async def main() -> None:
        async with open_file_blobs(tmp_path, "data/") as blobs:
            for number in range(BLOB_COUNT):
                await blobs.put(name_of(number), data_of(number))
            monkeypatch.setattr(packs, "sync", syncs.append)
            blobs._files.path("folder").mkdir(parents=True)

            async def delete_together(*names: str) -> list[bool]:
                # The deleter is busy until all calls are pending.
                pending = Event()
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(blobs._deleter.call(pending.wait))
                    calls = [tasks.create_task(succeeds(blobs.delete(name))) for name in names]
                    await asyncio.sleep(0)
                    pending.set()
                return [call.result() for call in calls]

            assert all(await delete_together(*map(name_of, range(3))))
            assert len(syncs) == 1
            assert await delete_together(name_of(3), "folder", name_of(4)) == [True, False, True]
            assert present_blobs(blobs._files) == [5]

    async def succeeds(call) -> bool:
        with suppress(Unavailable):
            await call
            return True
        return False

    run_real(main())


@pytest.mark.parametrize(
    "name", ["data/n0/07", "data/n0/-7", "data/n0/\u0667", "data/n0/7/x", "x/7"]
)
def test_blob_without_numeric_suffix_gets_its_own_file(tmp_path: Path, name: str) -> None:
    files = open_blob_files(tmp_path)
    files.put(name, b"data")
    assert files.get(name) == b"data"
    assert files_in(tmp_path) == [files.path(name)]


def test_d3_new_process_starts_new_packs(tmp_path: Path) -> None:
    create_blobs(tmp_path)
    (before,) = files_in(tmp_path)
    size = before.stat().st_size
    files = open_blob_files(tmp_path)
    for number in range(BLOB_COUNT, 2 * BLOB_COUNT):
        files.put(name_of(number), data_of(number))
    assert len(files_in(tmp_path)) == 2
    assert before.stat().st_size == size
    assert present_blobs(BlobFiles(tmp_path), 2 * BLOB_COUNT) == [*range(2 * BLOB_COUNT)]


def test_d3_torn_blob_is_absent_and_can_be_put_again(
    tmp_path: Path,
) -> None:
    create_blobs(tmp_path)
    (pack,) = files_in(tmp_path)
    whole = pack.stat().st_size
    for size in (whole - 1, whole - len(data_of(5)) - 1, whole - len(data_of(5)) - 40):
        os.truncate(pack, size)
        files = open_blob_files(tmp_path)
        assert present_blobs(files) == [*range(BLOB_COUNT - 1)]
        assert len(list(files.places())) == BLOB_COUNT - 1
        files.put(name_of(5), data_of(5))
        assert present_blobs(files) == present_blobs(BlobFiles(tmp_path)) == [*range(BLOB_COUNT)]
        files.delete(name_of(5))
        assert (
            present_blobs(files) == present_blobs(BlobFiles(tmp_path)) == [*range(BLOB_COUNT - 1)]
        )


def test_d3_torn_pack_is_removed_when_its_blob_is_deleted(tmp_path: Path) -> None:
    create_blobs(tmp_path, 1)
    (pack,) = files_in(tmp_path)
    os.truncate(pack, 10)
    files = open_blob_files(tmp_path)
    files.put(name_of(0), b"again")
    assert files.get(name_of(0)) == b"again"
    files.delete(name_of(0))
    assert files_in(tmp_path) == []


def put_many(files: BlobFiles, *numbers: int) -> None:
    files.put_many({name_of(number): data_of(number) for number in numbers})


def test_whole_pack_equals_a_pack_of_single_puts(tmp_path: Path) -> None:
    create_blobs(tmp_path / "single")
    put_many(open_blob_files(tmp_path / "whole"), 5, 0, 3, 1, 4, 2)
    single, whole = files_in(tmp_path)
    assert (whole.name, whole.read_bytes()) == (single.name, single.read_bytes())


def test_whole_packs_mix_with_single_puts_and_other_names(tmp_path: Path) -> None:
    files = create_blobs(tmp_path, 1)
    put_many(files, 2, 3)
    files.put(name_of(4), data_of(4))
    files.put_many({name_of(1): data_of(1), name_of(5): data_of(5), "data/n1/2": b"a", "x": b"b"})
    for store in (files, BlobFiles(tmp_path)):
        assert present_blobs(store) == [*range(BLOB_COUNT)]
        assert (store.get("data/n1/2"), store.get("x")) == (b"a", b"b")


def test_resumed_whole_pack_stores_no_blob_twice(tmp_path: Path) -> None:
    put_many(open_blob_files(tmp_path), 0, 1, 2)
    files = open_blob_files(tmp_path)
    put_many(files, 1, 2, 3)
    assert list(map(files.check, files.places())) == [*map(name_of, range(4))]


@pytest.mark.parametrize("kept_bytes", [10, 1000])
def test_whole_pack_replaces_a_torn_blob(tmp_path: Path, kept_bytes: int) -> None:
    open_blob_files(tmp_path).put(name_of(4), data_of(4))
    (pack,) = files_in(tmp_path)
    pack.write_bytes(pack.read_bytes()[:kept_bytes].ljust(pack.stat().st_size, b"\0"))
    put_many(open_blob_files(tmp_path), 4, 5)
    assert present_blobs(BlobFiles(tmp_path)) == [4, 5]


def test_d3_whole_pack_does_not_appear_if_its_sync_fails(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    with (
        mock.patch("tidings.stores.files.writer.sync", side_effect=OSError("no sync")),
        pytest.raises(OSError, match="no sync"),
    ):
        put_many(files, 0, 1)
    assert files_in(tmp_path) == []
    put_many(files, 0, 1)
    assert present_blobs(files) == [0, 1]


def test_d4_out_of_order_blob_gets_its_own_file(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    for number in (1, 4, 3, 5, 0):
        files.put(name_of(number), data_of(number))
        files.put(name_of(number), data_of(number))
    assert len(files_in(tmp_path)) == 3
    assert present_blobs(files) == present_blobs(BlobFiles(tmp_path)) == [0, 1, 3, 4, 5]


def test_d5_delete_frees_blocks_and_last_delete_removes_pack(
    tmp_path: Path,
) -> None:
    files = open_blob_files(tmp_path)
    for number in range(3):
        files.put(name_of(number), bytes(50 * ALIGNMENT_BYTES))
    files.close()
    (pack,) = files_in(tmp_path)
    blocks = pack.stat().st_blocks
    files.delete(name_of(1))
    if sys.platform == "linux":  # Other systems free only whole packs.
        assert pack.stat().st_blocks < blocks * 0.8
    for store in (files, BlobFiles(tmp_path)):
        assert [store.get(name_of(number)) is None for number in range(3)] == [False, True, False]
        assert len(list(map(store.check, store.places()))) == 2
    files.delete(name_of(0))
    files.delete(name_of(2))
    files.delete(name_of(2))
    assert files_in(tmp_path) == []


def test_d5_empty_pack_is_removed_only_when_closed(tmp_path: Path) -> None:
    files = create_blobs(tmp_path, 1)
    files.delete(name_of(0))
    assert len(files_in(tmp_path)) == 1
    files.put(name_of(1), data_of(1))
    assert present_blobs(files) == [1]
    files.delete(name_of(1))
    files.close()
    assert files_in(tmp_path) == []


def test_close_succeeds_if_empty_pack_cannot_be_removed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = create_blobs(tmp_path, 1)
    files.put("data/n1/0", b"other")
    files.delete(name_of(0))
    before = open_fd_count()

    def fail(*_: Any, **__: Any) -> None:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(Path, "unlink", fail)
    files.close()
    assert open_fd_count() == before - 2


def test_read_returns_none_if_blob_is_deleted_after_lookup(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = create_blobs(tmp_path)
    number = numbered(name_of(3))
    assert number is not None
    location = files._packs.find(number)
    files.delete(name_of(3))
    monkeypatch.setattr(Packs, "find", lambda *_: location)
    assert files.get(name_of(3)) is None


@pytest.mark.parametrize("is_last", [False, True])
def test_read_racing_with_delete_returns_whole_blob_or_none(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, *, is_last: bool
) -> None:
    """With `is_last`, the deletion also removes the pack file."""
    outcomes: list[bool] = []
    for moment in range(10):
        files = create_blobs(tmp_path / str(moment))
        files.close()
        for number in range(BLOB_COUNT - 1) if is_last else ():
            files.delete(name_of(number))
        reads = 0

        def read_or_delete(
            file: int, size: int, position: int, files: BlobFiles = files, moment: int = moment
        ) -> bytes:
            nonlocal reads
            reads += 1
            if reads == moment + 1:
                files.delete(name_of(5))
            return system_calls.read_at(file, size, position)

        with monkeypatch.context() as patch:
            patch.setattr(reader, "read_at", read_or_delete)
            data = files.get(name_of(5))
        assert data in (None, data_of(5))
        outcomes.append(data is None)
        if reads <= moment:
            break
    # The loop must cover deletion before the header read, during the read, and never.
    assert outcomes[0]
    assert len(outcomes) > 2
    assert not outcomes[-1]


def test_pack_rolls_over_at_size_limit(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packs, "PACK_BYTES_MAX", 100_000)
    monkeypatch.setattr(packs, "KNOWN_PACKS_MAX", 2)
    files = create_blobs(tmp_path, 60)
    assert len(files_in(tmp_path)) >= 10
    assert max(path.stat().st_size for path in files_in(tmp_path)) < 250_000
    for store in (files, BlobFiles(tmp_path)):
        assert present_blobs(store, 60) == [*range(60)]
        assert len(store._packs._contents) <= 3
    for number in range(60):
        files.delete(name_of(number))
    files.close()
    assert files_in(tmp_path) == []


def test_number_of_open_packs_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packs, "OPEN_PACKS_MAX", 3)
    files = open_blob_files(tmp_path)
    before = open_fd_count()
    for number in range(2):
        for series in range(10):
            files.put(f"data/n{series}/{number}", b"%d" % series)
    assert open_fd_count() == before + 3
    for series in range(10):
        assert files.get(f"data/n{series}/1") == b"%d" % series
    files.close()
    assert open_fd_count() == before


@pytest.mark.parametrize("call", ["pwritev", "fdatasync" if hasattr(os, "fdatasync") else "fsync"])
@pytest.mark.parametrize("count", [0, 3])
def test_failed_put_leaves_no_partial_blob_and_can_be_retried(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str, count: int
) -> None:
    files = create_blobs(tmp_path, count)
    sizes = [path.stat().st_size for path in files_in(tmp_path)]
    pwritev = os.pwritev

    def fail(*arguments: Any) -> None:
        if call == "pwritev":
            pwritev(*arguments)
        raise OSError(28, "No space left on device")

    with monkeypatch.context() as patch:
        patch.setattr(os, call, fail)
        with pytest.raises(OSError, match="No space"):
            files.put(name_of(count), data_of(5))
    sizes_after = [path.stat().st_size for path in files_in(tmp_path)]
    assert sum(sizes_after) < sum(sizes) + ALIGNMENT_BYTES
    assert present_blobs(files) == present_blobs(BlobFiles(tmp_path)) == [*range(count)]
    files.put(name_of(count), data_of(count))
    assert present_blobs(files) == present_blobs(BlobFiles(tmp_path)) == [*range(count + 1)]


@pytest.mark.extended
def test_bit_flip_is_detected_and_affects_only_one_blob(tmp_path: Path) -> None:
    create_blobs(tmp_path)
    (pack,) = files_in(tmp_path)
    intact = pack.read_bytes()
    starts = [position.position for position in BlobFiles(tmp_path).places()]
    headers = [len(encode_header(name_of(number), data_of(number))) for number in range(BLOB_COUNT)]
    rng = Random("flips")
    for number, (start, header) in enumerate(zip(starts, headers, strict=True)):
        size = header + len(data_of(number))
        for position in {*range(header), *(rng.randrange(size) for _ in range(20))}:
            damaged = bytearray(intact)
            damaged[start + position] ^= 1 << rng.randrange(8)
            pack.write_bytes(damaged)
            files = BlobFiles(tmp_path)
            others = [item for item in range(BLOB_COUNT) if item != number]
            assert all(files.get(name_of(item)) == data_of(item) for item in others)
            if number == BLOB_COUNT - 1 and position < header:
                # A damaged last header looks like a torn write, so the blob is simply absent.
                assert files.get(name_of(number)) is None
                continue
            with pytest.raises(Corrupt, match="damaged"):
                files.get(name_of(number))
            damage_count = 0
            for item in files.places():
                try:
                    files.check(item)
                except Corrupt:
                    damage_count += 1
            assert damage_count == 1


def test_unknown_files_among_packs_are_ignored(tmp_path: Path) -> None:
    create_blobs(tmp_path)
    (tmp_path / "packs" / "notes-1.txt").write_text("mine")
    files = open_blob_files(tmp_path)
    assert present_blobs(files) == [*range(BLOB_COUNT)]
    assert len(list(files.places())) == BLOB_COUNT


@pytest.mark.extended
def test_concurrent_puts_gets_and_deletes_stay_consistent(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(packs, "PACK_BYTES_MAX", 60_000)
    monkeypatch.setattr(packs, "KNOWN_PACKS_MAX", 2)
    monkeypatch.setattr(packs, "OPEN_PACKS_MAX", 2)
    files = open_blob_files(tmp_path)
    # These blobs are read by all threads and never deleted.
    for number in range(40):
        files.put(f"data/all/{number}", data_of(number))

    def worker(series: int) -> int:
        rng = Random(series)
        live: dict[int, bytes] = {}
        for number in range(120):
            live[number] = data_of(rng.randrange(6))
            files.put(f"data/{series}/{number}", live[number])
            if rng.random() < 0.5:
                deleted = rng.choice([*live])
                files.delete(f"data/{series}/{deleted}")
                del live[deleted]
                assert files.get(f"data/{series}/{deleted}") is None
            for key in rng.sample([*live], min(3, len(live))):
                assert files.get(f"data/{series}/{key}") == live[key]
            shared = rng.randrange(40)
            assert files.get(f"data/all/{shared}") == data_of(shared)
        reopened = BlobFiles(tmp_path)
        assert all(reopened.get(f"data/{series}/{key}") == data for key, data in live.items())
        return len(live)

    with ThreadPoolExecutor(4) as pool:
        live_count = sum(pool.map(worker, range(4)))
    files.close()
    assert len(list(map(files.check, files.places()))) == live_count + 40
