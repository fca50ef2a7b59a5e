"""The file blob store: durability, full disks and damage."""

import os
from pathlib import Path
from random import Random
from threading import Event, Thread
from typing import Any

import pytest

from tests.support.stores.real_loop import open_file_blobs, run_real
from tidings.errors import Corrupt, Unavailable
from tidings.stores.files import blob_files
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.files.layout import BLOCK_BYTES, decode_header, encode_header, header_bytes
from tidings.stores.files.reader import FIRST_READ_BYTES, BlobLocation
from tidings.stores.files.writer import STEP_BYTES

DATA = Random("data").randbytes(3 * BLOCK_BYTES + 100)


def open_blob_files(folder: Path) -> BlobFiles:
    files = BlobFiles(folder)
    files.prepare()
    return files


def files_in(folder: Path) -> list[Path]:
    return sorted(path for path in folder.rglob("*") if path.is_file())


def test_blob_survives_reopening(tmp_path: Path) -> None:
    async def main() -> None:
        async with open_file_blobs(tmp_path) as blobs:
            await blobs.put("page/1", DATA)
            await blobs.put("page/2", b"")
            await blobs.put("page/3", b"gone")
            await blobs.delete("page/3")
        async with open_file_blobs(tmp_path) as blobs:
            assert await blobs.get("page/1") == DATA
            assert await blobs.get("page/2") == b""
            assert await blobs.get("page/3") is None

    run_real(main())


def test_d1_partial_file_is_removed_on_open(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    (tmp_path / "new" / "0").write_bytes(encode_header("x", DATA) + DATA[:100])
    assert files.get("x") is None
    files = open_blob_files(tmp_path)
    assert files_in(tmp_path) == []
    files.put("x", DATA)
    assert files.get("x") == DATA
    assert files_in(tmp_path) == [files.path("x")]


def test_d1_repeated_put_does_not_rewrite_file(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    before = files.path("x").stat().st_ino
    files.put("x", DATA)
    assert files.path("x").stat().st_ino == before


def test_d1_racing_put_keeps_existing_blob(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    monkeypatch.setattr(Path, "exists", lambda _path: False)
    files.put("x", b"another, which the contract forbids")
    assert files.get("x") == DATA
    assert files_in(tmp_path) == [files.path("x")]


@pytest.mark.parametrize(
    "call", ["open", "pwritev", "fdatasync" if hasattr(os, "fdatasync") else "fsync", "link"]
)
def test_d1_disk_error_raises_unavailable_and_leaves_no_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, call: str
) -> None:
    async def main() -> None:
        async with open_file_blobs(tmp_path) as blobs:
            with monkeypatch.context() as patch:
                patch.setattr(os, call, raise_enospc)
                with pytest.raises(Unavailable, match="No space left"):
                    await blobs.put("x", DATA)
            assert files_in(tmp_path) == []
            assert await blobs.get("x") is None
            await blobs.put("x", DATA)
            assert await blobs.get("x") == DATA

    run_real(main())


def raise_enospc(*_: Any) -> None:
    raise OSError(28, "No space left on device")


def test_d2_put_fails_if_folder_sync_fails(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with open_file_blobs(tmp_path) as blobs:
            await blobs.put("x", DATA)
            monkeypatch.setattr(os, "fsync", raise_enospc)
            for name in ("x", "y"):
                with pytest.raises(Unavailable):
                    await blobs.put(name, DATA)

    run_real(main())


def test_d2_new_folder_is_synced_once_per_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[Path] = []
    monkeypatch.setattr(blob_files, "sync_folder", synced.append)
    for _ in range(2):
        files = open_blob_files(tmp_path)
        subfolder = files.path("x").parent
        synced.clear()
        files.put("x", DATA)
        # An earlier process may have died between creating the subfolder and syncing its parent.
        assert synced == [subfolder, tmp_path]
        files.put("x", DATA)
        assert synced == [subfolder, tmp_path, subfolder]


def test_short_writes_are_completed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    pwritev = os.pwritev
    monkeypatch.setattr(os, "pwritev", lambda file, parts, at: pwritev(file, [parts[0][:1000]], at))
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    assert files.get("x") == DATA


# Damage -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("size_bytes", [STEP_BYTES, STEP_BYTES + 1, 3 * STEP_BYTES + 100])
def test_blob_written_in_several_chunks_round_trips(tmp_path: Path, size_bytes: int) -> None:
    data = Random(size_bytes).randbytes(size_bytes)
    files = open_blob_files(tmp_path)
    files.put("x", data)
    assert files.get("x") == data


def test_version_1_file_is_read_and_verified(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    path = files.path("x")
    path.parent.mkdir()
    intact = encode_header("x", DATA, 1) + DATA
    path.write_bytes(intact)
    assert intact[4] == 1
    assert files.get("x") == DATA
    assert files.check(BlobLocation(path)) == "x"
    for position in (20, len(intact) - 1):
        damaged = bytearray(intact)
        damaged[position] ^= 1
        path.write_bytes(damaged)
        with pytest.raises(Corrupt, match="damaged"):
            files.get("x")


def test_any_flipped_bit_is_reported(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    files.put("other", b"sound")
    path = files.path("x")
    intact = path.read_bytes()
    rng = Random("flips")
    positions = [*range(100), *(rng.randrange(len(intact)) for _ in range(100)), len(intact) - 1]
    for position in positions:
        damaged = bytearray(intact)
        damaged[position] ^= 1 << rng.randrange(8)
        path.write_bytes(damaged)
        with pytest.raises(Corrupt, match="damaged"):
            files.get("x")
        with pytest.raises(Corrupt, match="damaged"):
            files.check(BlobLocation(path))
    assert files.get("other") == b"sound"


@pytest.mark.parametrize("size_bytes", [0, 1, 14, 40, 4000, BLOCK_BYTES, len(DATA)])
def test_truncated_blob_is_reported(tmp_path: Path, size_bytes: int) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    os.truncate(files.path("x"), size_bytes)
    with pytest.raises(Corrupt, match="damaged"):
        files.get("x")
    with pytest.raises(Corrupt, match="damaged"):
        files.get_range("x", 0, 1)


def test_range_read_verifies_only_its_own_blocks(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    damaged = bytearray(files.path("x").read_bytes())
    header = len(damaged) - len(DATA)
    damaged[header + BLOCK_BYTES + 5] ^= 1
    files.path("x").write_bytes(damaged)
    assert files.get_range("x", 0, BLOCK_BYTES) == DATA[:BLOCK_BYTES]
    assert files.get_range("x", 2 * BLOCK_BYTES, 9) == DATA[2 * BLOCK_BYTES : 2 * BLOCK_BYTES + 9]
    for position, size_bytes in [(BLOCK_BYTES, 1), (BLOCK_BYTES - 1, 2), (0, len(DATA))]:
        with pytest.raises(Corrupt, match=f"bytes {BLOCK_BYTES} to {2 * BLOCK_BYTES}"):
            files.get_range("x", position, size_bytes)


def test_misplaced_blob_file_is_reported(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    files.put("y", b"1")
    files.path("y").write_bytes(files.path("x").read_bytes())
    with pytest.raises(Corrupt, match="found blob x instead"):
        files.get("y")
    with pytest.raises(Corrupt, match="does not belong"):
        files.check(BlobLocation(files.path("y")))


def test_header_larger_than_first_read_is_decoded(tmp_path: Path) -> None:
    data = bytes(2000 * BLOCK_BYTES)
    files = open_blob_files(tmp_path)
    files.put("x", data)
    assert header_bytes(encode_header("x", data)) > FIRST_READ_BYTES
    assert files.get_range("x", len(data) - 5, 10) == bytes(5)
    assert files.check(BlobLocation(files.path("x"))) == "x"


@pytest.mark.parametrize("head", [b"", b"TDGB", b"\0" * 100, encode_header("x", b"1")[:-1]])
def test_decode_header_returns_none_for_invalid_bytes(head: bytes) -> None:
    assert decode_header(head) is None


def test_listing_skips_files_being_written(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    for name in ("a", "b", "c"):
        files.put(name, name.encode())
    (tmp_path / "new" / "77").write_bytes(b"half")
    assert sorted(files.check(place) for place in files.places()) == ["a", "b", "c"]


def test_blob_can_be_deleted_during_concurrent_reads(tmp_path: Path) -> None:
    files = open_blob_files(tmp_path)
    files.put("x", DATA)
    results: list[bytes | None] = []
    stop = Event()

    def read_until_stopped() -> None:
        while not stop.is_set():
            results.append(files.get("x"))

    readers = [Thread(target=read_until_stopped) for _ in range(4)]
    for reader in readers:
        reader.start()
    try:
        while not results:
            stop.wait(0.001)
        files.delete("x")
    finally:
        stop.set()
        for reader in readers:
            reader.join()
    assert results[0] == DATA
    assert all(data in (None, DATA) for data in results)
    assert files.get("x") is None
