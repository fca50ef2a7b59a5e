"""The SQLite order store: durability, full and failing disks, and damage."""

import contextlib
import errno
import os
import shutil
from collections.abc import Iterator
from pathlib import Path
from random import Random
from threading import Event, Thread
from types import SimpleNamespace

import apsw
import pytest

from tests.support.stores.failing_disk import NAME, FailingDisk, failing_disk
from tests.support.stores.lossy_disk import NAME as LOSSY
from tests.support.stores.lossy_disk import LossyDisk, lossy_disk
from tests.support.stores.real_loop import open_sqlite_order, run_real
from tidings.clock import SystemClock
from tidings.deployment.standalone import Stores
from tidings.embedded.opening import running
from tidings.errors import Corrupt, Indeterminate, InvalidRequest, Unavailable
from tidings.ports import Appended, Occupied, Trimmed, Unsettled
from tidings.stores.memory import MemoryBlobStore
from tidings.stores.sqlite import SqliteOrderStore, connection, store, wal
from tidings.types import Slot

READ_ALL = 10_000


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "journal.sqlite"


@pytest.fixture
def disk() -> Iterator[FailingDisk]:
    with failing_disk() as failing:
        yield failing


@pytest.fixture
def no_read_retries(monkeypatch: pytest.MonkeyPatch) -> None:
    """Disable read retries, for tests that hit the same damage repeatedly."""
    monkeypatch.setattr(store, "RECHECK_DELAYS_S", ())


async def fill(order: SqliteOrderStore, entries: list[bytes], start: int = 0) -> None:
    for slot, entry in enumerate(entries, start):
        assert await order.append(Slot(slot), entry) == Appended()


def test_store_reports_free_disk_space(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            room = await order.room()
            assert 0 < room.free_bytes <= room.total_bytes
            assert room.total_bytes == shutil.disk_usage(path.parent).total
            shutil.rmtree(path.parent)
            with pytest.raises(Unavailable, match="free disk space"):
                await order.room()

    run_real(main())


def test_slots_trim_boundary_and_cells_survive_reopen(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await fill(order, [b"a", b"b", b"c"])
            await order.trim(Slot(1))
            await order.swap_cell("x", None, b"1")
        async with open_sqlite_order(path) as order:
            assert await order.read(Slot(0), READ_ALL) == Trimmed()
            assert await order.read(Slot(1), READ_ALL) == [b"b", b"c"]
            assert await order.append(Slot(0), b"late") == Trimmed()
            assert await order.append(Slot(2), b"late") == Occupied(b"c")
            assert await order.append(Slot(3), b"d") == Appended()
            assert await order.read_cell("x") == b"1"

    run_real(main())


def test_append_past_end_raises_assertion_error(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            with pytest.raises(AssertionError, match="gap"):
                await order.append(Slot(1), b"b")
            await fill(order, [b"a"])
            with pytest.raises(AssertionError, match="gap"):
                await order.append(Slot(2), b"c")
            assert await order.read(Slot(0), READ_ALL) == [b"a"]

    run_real(main())


def test_oversized_entry_is_rejected(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            with pytest.raises(InvalidRequest, match="1048577"):
                await order.append(Slot(0), bytes(order.entry_bytes_max + 1))

    run_real(main())


def test_q1_fully_trimmed_journal_accepts_appends(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await order.trim(Slot(5))
            await fill(order, [b"a", b"b"])
            await order.trim(Slot(99))
            assert await order.read(Slot(1), READ_ALL) == Trimmed()
            assert await order.read(Slot(2), READ_ALL) == []
            await fill(order, [b"c"], start=2)
            assert await order.read(Slot(2), READ_ALL) == [b"c"]

    run_real(main())


def test_q2_interrupted_trim_is_completed_by_next_trim(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await fill(order, [b"%d" % slot for slot in range(2 * store.TRIM_STEP_SLOTS + 9)])
            order._move_boundary(Slot(500))
        async with open_sqlite_order(path) as order:
            assert await order.append(Slot(499), b"late") == Trimmed()
            assert await order.read(Slot(499), 1) == Trimmed()
            assert await order.read(Slot(500), 1) == [b"500"]
            await order.trim(Slot(501))
            assert slots_in(path) == list(range(501, 2 * store.TRIM_STEP_SLOTS + 9))

    run_real(main())


def slots_in(path: Path) -> list[int]:
    reader = connection.connect_reader(path)
    slots = [slot for (slot,) in reader.execute("SELECT slot FROM slot ORDER BY slot")]
    reader.close()
    return slots


def overlap_reads(path: Path, stop: Event) -> None:
    """Keep read transactions overlapping until `stop` is set."""
    readers = [connection.connect_reader(path) for _ in range(2)]
    assert readers[1].execute("BEGIN; SELECT count(*) FROM slot").get is not None
    while not stop.wait(0.001):
        assert readers[0].execute("BEGIN; SELECT count(*) FROM slot").get is not None
        readers[1].execute("COMMIT")
        readers.reverse()
    for reader in readers:
        reader.close()


@pytest.mark.parametrize(
    ("entry_bytes", "commits"),
    [
        pytest.param(10_000, range(51, 105), id="small entries fill the minimum size"),
        pytest.param(100_000, range(50, 51), id="larger entries reach the minimum count"),
        pytest.param(1_000_000, range(8, 10), id="the largest entries fill the maximum size"),
    ],
)
def test_checkpoint_follows_size_and_number_of_commits(
    path: Path, entry_bytes: int, commits: range
) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await order.append(Slot(0), bytes(entry_bytes))
            size_bytes, slot = path.stat().st_size, 1
            while path.stat().st_size == size_bytes:
                await order.append(Slot(slot), bytes(entry_bytes))
                # This waits for the writer's thread, and so for a checkpoint.
                await order.room()
                slot += 1
        assert slot in commits

    run_real(main())


def test_wal_size_stays_bounded_under_concurrent_reads(path: Path) -> None:
    stop = Event()

    async def main() -> None:
        async with open_sqlite_order(path) as order:
            longest = 0
            reader = Thread(target=overlap_reads, args=(path, stop), daemon=True)
            reader.start()
            for slot in range(100):
                await order.append(Slot(slot), bytes(order.entry_bytes_max // 2))
                longest = max(longest, path.with_name(f"{path.name}-wal").stat().st_size)
            stop.set()
            reader.join()
        assert longest < 2 * connection.WAL_BYTES_MAX

    run_real(main())


def test_wal_is_reused_instead_of_truncated(path: Path) -> None:
    """Truncating the WAL would make the file system allocate its blocks again."""

    async def main() -> None:
        sizes = []
        async with open_sqlite_order(path) as order:
            for slot in range(40):
                await order.append(Slot(slot), bytes(order.entry_bytes_max // 2))
                sizes.append(path.with_name(f"{path.name}-wal").stat().st_size)
        assert sizes == sorted(sizes)
        assert sizes[-1] < 40 * order.entry_bytes_max // 2, "the WAL never restarted"

    run_real(main())


def test_wal_is_preallocated_for_most_commits(path: Path) -> None:
    """A sync takes twice as long if the file has grown."""

    async def main() -> None:
        wal_path = path.with_name(f"{path.name}-wal")
        growth_count = 0
        async with open_sqlite_order(path) as order:
            for slot in range(100):
                before = wal_path.stat().st_size
                await order.append(Slot(slot), b"x")
                # Wait for the writer thread, which preallocates space after each response.
                await order._writer.call(lambda: None)
                end = wal.HEADER_BYTES + wal.frames_used(path) * (
                    wal.FRAME_HEADER_BYTES + connection.PAGE_BYTES
                )
                growth_count += end > before
        assert growth_count < 10

    run_real(main())


@pytest.mark.parametrize(("version", "page_bytes"), [(1, 16 * 1024), (2, 4 * 1024)])
def test_existing_page_size_is_kept_and_small_entry_writes_one_page(
    path: Path, version: int, page_bytes: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        with monkeypatch.context() as patch:
            if version == 1:
                patch.setattr(connection, "FORMAT_VERSION", version)
                patch.setattr(connection, "PAGE_BYTES", page_bytes)
            async with open_sqlite_order(path) as order:
                await fill(order, [b"a"])
        async with open_sqlite_order(path) as order:
            await fill(order, [b"b", b"c"], start=1)
            assert order._wal_bytes == 2 * page_bytes
            # A failed write truncates the WAL, which must keep the last commit.
            await order._writer.call(lambda: order._find_out(lambda: None, Unavailable("full")))
            wal_bytes = path.with_name(f"{path.name}-wal").stat().st_size
            assert wal_bytes >= wal.HEADER_BYTES + 2 * (wal.FRAME_HEADER_BYTES + page_bytes)
            assert await order.read(Slot(0), READ_ALL) == [b"a", b"b", b"c"]

    run_real(main())


def test_calls_after_close_are_refused(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await fill(order, [b"a"])
        with pytest.raises(Unavailable, match="closed"):
            await order.append(Slot(1), b"b")
        with pytest.raises(Unavailable, match="closed"):
            await order.read(Slot(0), 1)

    run_real(main())


@pytest.mark.parametrize(
    ("version", "is_refused"),
    [
        (3_006_999, False),
        (3_007_000, True),
        (3_040_001, True),
        (3_051_002, True),
        (3_051_003, False),
        (3_052_000, True),
        (3_053_000, False),
    ],
)
def test_sqlite_version_with_a_corruption_bug_is_rejected(version: int, is_refused: bool) -> None:
    if is_refused:
        with pytest.raises(Unavailable, match="install a newer apsw"):
            connection.refuse_damaging(version)
    else:
        connection.refuse_damaging(version)


# Disk failures ----------------------------------------------------------------------------------


@pytest.mark.parametrize("failure", ["full", "broken"])
def test_failing_disk_rejects_writes_but_serves_reads(
    path: Path, disk: FailingDisk, failure: str
) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        await fill(order, [b"a"])
        await order.swap_cell("x", None, b"1")
        disk.failure = failure
        for _ in range(3):
            with pytest.raises(Unavailable, match="disk"):
                await order.append(Slot(1), b"b" * 100_000)
            with pytest.raises(Unavailable, match="disk"):
                await order.swap_cell("x", b"1", b"2")
            with pytest.raises(Unavailable, match="disk"):
                await order.trim(Slot(1))
        assert await order.read(Slot(0), READ_ALL) == [b"a"]
        assert await order.read_cell("x") == b"1"
        disk.failure = ""
        await fill(order, [b"c"], start=1)
        assert await order.swap_cell("x", b"1", b"3")
        assert await order.read(Slot(0), READ_ALL) == [b"a", b"c"]
        await order.close()
        async with open_sqlite_order(path) as reopened:
            assert await reopened.read(Slot(0), READ_ALL) == [b"a", b"c"]

    run_real(main())


def test_appends_resume_after_database_full_error(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await fill(order, [b"a"])
            order._writer_connection.execute("PRAGMA max_page_count = 20")
            with pytest.raises(Unavailable, match="full"):
                await order.append(Slot(1), bytes(order.entry_bytes_max))
            assert await order.read(Slot(0), READ_ALL) == [b"a"]
            order._writer_connection.execute("PRAGMA max_page_count = 1000000")
            await fill(order, [bytes(order.entry_bytes_max)], start=1)

    run_real(main())


def test_checkpoint_on_a_full_disk_loses_nothing(path: Path, disk: FailingDisk) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        await fill(order, [b"a", b"b"])
        disk.failure = "full"
        await order._writer.call(order._checkpoint)
        disk.failure = ""
        assert await order.read(Slot(0), READ_ALL) == [b"a", b"b"]
        await fill(order, [b"c"], start=2)
        await order.close()

    run_real(main())


def test_q3_failed_sync_is_indeterminate_and_stops_all_writes(
    path: Path, disk: FailingDisk
) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        await fill(order, [b"a"])
        disk.failure = "sync"
        assert isinstance(await order.append(Slot(1), b"b"), Unsettled)
        disk.failure = ""
        with pytest.raises(Corrupt, match="is reopened"):
            await order.append(Slot(1), b"b")
        with pytest.raises(Corrupt, match="is reopened"):
            await order.swap_cell("x", None, b"1")
        assert (await order.read(Slot(0), 1)) == [b"a"]
        await order.close()
        async with open_sqlite_order(path) as reopened:
            assert await reopened.append(Slot(1), b"b") in (Appended(), Occupied(b"b"))

    run_real(main())


def test_q3_failed_sync_of_preallocated_space_stops_all_writes(
    path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(_file: int) -> None:
        raise OSError(errno.EIO, "injected error")

    async def main() -> None:
        async with open_sqlite_order(path) as order:
            monkeypatch.setattr(os, "fsync", fail)
            await fill(order, [b"a"])
            with pytest.raises(Corrupt, match="injected error"):
                await order.append(Slot(1), b"b")
            monkeypatch.undo()
        async with open_sqlite_order(path) as reopened:
            assert await reopened.read(Slot(0), READ_ALL) == [b"a"]

    run_real(main())


def test_q3_open_fails_while_sync_fails(path: Path, disk: FailingDisk) -> None:
    async def main() -> None:
        await write_sample(path, keep_wal=True)
        disk.failure = "sync"
        with pytest.raises(Unavailable, match="failed to sync"):
            SqliteOrderStore(path, vfs=NAME)
        disk.failure = ""
        order = SqliteOrderStore(path, vfs=NAME)
        assert await order.read(Slot(2), READ_ALL) == ENTRIES[2:]
        await order.close()

    run_real(main())


def test_open_retries_transient_read_error(path: Path, disk: FailingDisk) -> None:
    async def main() -> None:
        await write_sample(path, keep_wal=False)
        disk.read_errors = [apsw.CorruptError("once")]
        order = SqliteOrderStore(path, vfs=NAME)
        assert disk.read_errors == []
        assert await order.read(Slot(2), READ_ALL) == ENTRIES[2:]
        await order.close()

    run_real(main())


def test_q3_swap_is_indeterminate_if_sync_fails(path: Path, disk: FailingDisk) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        disk.failure = "sync"
        with pytest.raises(Indeterminate):
            await order.swap_cell("x", None, b"1")
        disk.failure = ""
        await order.close()

    run_real(main())


@pytest.mark.guarantee(name="failed-sync")
def test_q3_failed_sync_stops_log_and_reports_cause(path: Path, disk: FailingDisk) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        storage = Stores(order, MemoryBlobStore(), "x")

        async def use() -> None:
            async with running(storage, SystemClock(), Random(1)) as log:
                await log.create_topic("t")
                disk.failure = "sync"
                await log.append("t", b"x")

        with pytest.raises(Corrupt, match="failed to sync"):
            await use()
        disk.failure = ""
        await order.close()

    run_real(main())


def test_q4_write_rejected_after_sync_stays_absent_after_crash(path: Path, tmp_path: Path) -> None:
    """SQLite can fail after the sync, when it cannot grow its WAL index."""

    async def main() -> None:
        kept = tmp_path / "kept"
        kept.mkdir()
        with lossy_disk(tmp_path, kept) as disk:
            order = SqliteOrderStore(path, vfs=LOSSY)
            await fill(order, [b"a"])
            fail_after_next_sync(disk)
            with pytest.raises(Unavailable, match="injected error"):
                await order.swap_cell("x", None, b"1")
            fail_after_next_sync(disk)
            with pytest.raises(Unavailable, match="injected error"):
                await order.append(Slot(1), b"b")
            killed = path.with_name("killed")
            for suffix in ("", "-wal"):
                shutil.copy(f"{path}{suffix}", f"{killed}{suffix}")
            await order.close()
        async with open_sqlite_order(killed) as reopened:
            assert await reopened.read(Slot(0), READ_ALL) == [b"a"]
            assert await reopened.read_cell("x") is None

    run_real(main())


def fail_after_next_sync(disk: LossyDisk) -> None:
    """Make one call fail after its data has been synced."""

    def refuse(event: str) -> None:
        if event == "synced":
            disk.on_event = lambda _: None
            error = apsw.IOError("injected error")
            error.extendedresult = apsw.SQLITE_IOERR_SHMSIZE  # type: ignore[attr-defined]
            raise error

    disk.on_event = refuse


@pytest.mark.parametrize("error", [apsw.IOError, apsw.NoMemError, apsw.CantOpenError])
def test_read_error_raises_unavailable_and_next_read_succeeds(
    path: Path, disk: FailingDisk, error: type[apsw.Error]
) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        await fill(order, [bytes(90_000)] * 3)
        order._reader_connection.execute("PRAGMA shrink_memory")
        disk.read_errors = [error("injected error")]
        with pytest.raises(Unavailable):
            await order.read(Slot(0), READ_ALL)
        assert disk.read_errors == []
        assert await order.read(Slot(0), READ_ALL) == [bytes(90_000)] * 3
        await order.close()

    run_real(main())


def test_transient_read_error_is_not_reported_as_damage(path: Path, disk: FailingDisk) -> None:
    """SQLite reports a file as malformed when a read fails with EIO."""

    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        await fill(order, [bytes(90_000)] * 3)
        order._reader_connection.execute("PRAGMA shrink_memory")
        disk.read_errors = [apsw.CorruptError("once")]
        assert await order.read(Slot(0), READ_ALL) == [bytes(90_000)] * 3
        assert disk.read_errors == []
        order._writer_connection.execute("PRAGMA shrink_memory")
        disk.read_errors = [apsw.CorruptError("once")]
        await fill(order, [b"next"], start=3)
        assert disk.read_errors == []
        await order.close()

    run_real(main())


def test_checkpoint_is_postponed_when_memory_runs_out(path: Path, disk: FailingDisk) -> None:
    async def main() -> None:
        order = SqliteOrderStore(path, vfs=NAME)
        disk.failure = "memory"
        entries = [bytes(order.entry_bytes_max)] * 20
        await fill(order, entries)
        disk.failure = ""
        await fill(order, [b"x"], start=20)
        assert await order.read(Slot(0), READ_ALL) == [*entries, b"x"]
        await order.close()

    run_real(main())


# Damage -----------------------------------------------------------------------------------------


ENTRIES = [Random(number).randbytes(size) for number, size in enumerate([9, 300, 5000, 90_000] * 5)]
CELLS = {"checkpoint": b"page/4096", "y": b"2"}


async def write_sample(path: Path, *, keep_wal: bool) -> None:
    """Create a sample database. With `keep_wal`, leave its WAL as a killed process would."""
    async with open_sqlite_order(path.with_name("sample")) as order:
        await fill(order, ENTRIES)
        for name, value in CELLS.items():
            await order.swap_cell(name, None, value)
        await order.trim(Slot(2))
        for suffix in ("", "-wal") if keep_wal else ():
            shutil.copy(f"{path.with_name('sample')}{suffix}", f"{path}{suffix}")
    if not keep_wal:
        shutil.copy(path.with_name("sample"), path)


async def read_sample(path: Path) -> None:
    """Read everything back, or raise `Corrupt`."""
    async with open_sqlite_order(path) as order:
        assert await order.read(Slot(2), READ_ALL) == ENTRIES[2:]
        assert await order.read(Slot(1), READ_ALL) == Trimmed()
        assert await order.read(Slot(len(ENTRIES)), READ_ALL) == []
        for name, value in CELLS.items():
            assert await order.read_cell(name) == value


FLIPS = 150
HEAD_BYTES = 100


@pytest.mark.extended
@pytest.mark.usefixtures("no_read_retries")
@pytest.mark.parametrize("damaged_suffix", ["", "-wal"])
def test_bit_flip_is_reported_or_harmless(path: Path, damaged_suffix: str) -> None:
    async def main() -> None:
        await write_sample(path, keep_wal=damaged_suffix == "-wal")
        paths = {suffix: Path(f"{path}{suffix}") for suffix in ("", "-wal")}
        contents = {name: file.read_bytes() for name, file in paths.items() if file.exists()}
        rng = Random(f"flips{damaged_suffix}")
        # Skip the preallocated zeros at the end of the WAL, which are never read.
        used_bytes = len(contents[damaged_suffix].rstrip(b"\0"))
        reported = 0
        for _ in range(FLIPS):
            for name, content in contents.items():
                damaged = bytearray(content)
                if name == damaged_suffix:
                    damaged[rng.randrange(used_bytes)] ^= 1 << rng.randrange(8)
                paths[name].write_bytes(damaged)
            Path(f"{path}-shm").unlink(missing_ok=True)
            try:
                await read_sample(path)
            except Corrupt:
                reported += 1
        assert reported > FLIPS / 2

    run_real(main())


@pytest.mark.usefixtures("no_read_retries")
def test_bit_flip_in_file_header_is_reported_or_harmless(path: Path) -> None:
    async def main() -> None:
        await write_sample(path, keep_wal=False)
        intact = path.read_bytes()
        for position in range(HEAD_BYTES):
            damaged = bytearray(intact)
            damaged[position] ^= 1 << position % 8
            path.write_bytes(damaged)
            with contextlib.suppress(Corrupt):
                await read_sample(path)

    run_real(main())


def test_reduced_row_count_in_leaf_page_is_detected(path: Path) -> None:
    """Losing the last row leaves no gap, so only a structural check can detect it."""

    async def main() -> None:
        async with open_sqlite_order(path) as order:
            await fill(order, [b"%d" % slot for slot in range(9)])
        damaged = bytearray(path.read_bytes())
        root = slot_root(path)
        # The row count is at offset 3 of a leaf page's header.
        position = (root - 1) * connection.PAGE_BYTES + 3
        assert int.from_bytes(damaged[position : position + 2], "big") == 9
        damaged[position + 1] = 8
        path.write_bytes(damaged)
        with pytest.raises(Corrupt, match="damaged"):
            SqliteOrderStore(path)

    run_real(main())


def slot_root(path: Path) -> int:
    reader = connection.connect_reader(path)
    root: int = reader.execute("SELECT rootpage FROM sqlite_schema WHERE name = 'slot'").get
    reader.close()
    return root


def test_torn_last_transaction_is_ignored(path: Path) -> None:
    """A power loss leaves a WAL that ends in the middle of a transaction."""

    async def main() -> None:
        await write_sample(path, keep_wal=True)
        wal_path = Path(f"{path}-wal")
        wal_path.write_bytes(wal_path.read_bytes()[:-100])
        async with open_sqlite_order(path) as order:
            assert await order.read(Slot(2), 3) == ENTRIES[2:5]

    run_real(main())


@pytest.mark.parametrize("truncates_wal", [True, False])
def test_repeated_torn_writes_to_wal_are_tolerated(
    path: Path, monkeypatch: pytest.MonkeyPatch, *, truncates_wal: bool
) -> None:
    """Leftovers of a torn transaction beyond the end of the WAL are ignored.

    They exist in files from released versions, which do not truncate the WAL.
    """
    if not truncates_wal:
        monkeypatch.setattr(wal, "cut_off", lambda *_: None)

    async def main() -> None:
        torn = path
        for life, torn_entry_bytes in enumerate((900_000, 100_000)):
            async with open_sqlite_order(torn) as order:
                assert await order.read(Slot(0), READ_ALL) == [b"small"] * 5 * life
                await fill(order, [b"small"] * 5, start=5 * life)
                first_frame = wal.frames_used(torn)
                await fill(order, [Random(1).randbytes(torn_entry_bytes)], start=5 * life + 5)
                before, torn = torn, path.with_name(f"torn {life}")
                for suffix in ("", "-wal"):
                    shutil.copy(f"{before}{suffix}", f"{torn}{suffix}")
            wal_bytes = bytearray(Path(f"{torn}-wal").read_bytes())
            frame = wal.HEADER_BYTES + first_frame * (
                wal.FRAME_HEADER_BYTES + connection.PAGE_BYTES
            )
            wal_bytes[frame + 100 : frame + 5000] = bytes(4900)
            Path(f"{torn}-wal").write_bytes(wal_bytes)
        async with open_sqlite_order(torn) as order:
            assert await order.read(Slot(0), READ_ALL) == [b"small"] * 10

    run_real(main())


@pytest.mark.parametrize("position", [0, 200_000])
def test_damaged_wal_is_reported_on_every_open(path: Path, position: int) -> None:
    """A normal close would delete the WAL, and with it the evidence of the damage."""

    async def main() -> None:
        await write_sample(path, keep_wal=True)
        wal_path = Path(f"{path}-wal")
        damaged = bytearray(wal_path.read_bytes())
        damaged[position : position + wal.HEADER_BYTES] = bytes(wal.HEADER_BYTES)
        wal_path.write_bytes(damaged)
        for _ in range(3):
            with pytest.raises(Corrupt, match="log"):
                SqliteOrderStore(path)
        assert wal_path.read_bytes() == damaged

    run_real(main())


@pytest.mark.parametrize("content", [b"not SQLite at all" * 1000, b"short"])
def test_non_sqlite_file_is_rejected(path: Path, content: bytes) -> None:
    async def main() -> None:
        path.write_bytes(content)
        with pytest.raises(Corrupt, match="damaged"):
            SqliteOrderStore(path)

    run_real(main())


def test_foreign_sqlite_database_is_rejected_and_unchanged(path: Path) -> None:
    async def main() -> None:
        other = apsw.Connection(str(path))
        other.execute("CREATE TABLE t (x); INSERT INTO t VALUES (1)")
        other.close()
        before = path.read_bytes()
        with pytest.raises(Corrupt, match="not written by Tidings"):
            SqliteOrderStore(path)
        assert path.read_bytes() == before

    run_real(main())


def test_newer_file_format_is_rejected(path: Path) -> None:
    async def main() -> None:
        async with open_sqlite_order(path) as order:
            order._writer_connection.execute("PRAGMA user_version = 99")
        with pytest.raises(Corrupt, match="layout 99"):
            SqliteOrderStore(path)

    run_real(main())


@pytest.mark.parametrize(
    ("number", "cause"),
    [
        (errno.ENOSPC, "disk is full"),
        (errno.EDQUOT, "quota is used up"),
        (errno.EIO, "disk failed"),
    ],
)
def test_io_error_names_its_cause(number: int, cause: str) -> None:
    opened = SimpleNamespace(system_errno=number)
    with pytest.raises(Unavailable, match=cause), connection.translated(opened):
        raise apsw.IOError("disk I/O error")
