"""The embedded log on a data folder, including folder locking."""

import asyncio
import multiprocessing
import os
import subprocess
import sys
import time
from itertools import islice
from pathlib import Path

import pytest

import tidings
from tidings.embedded import Record
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.testing import broker

pytestmark = pytest.mark.real

WAIT_TIMEOUT_S = 60.0


async def write(location: str | os.PathLike[str], *, count: int) -> list[Record]:
    async with tidings.open(location) as log:
        await log.create_topic("news")
        return [await log.append("news", b"%d" % number) for number in range(count)]


async def read(location: str | os.PathLike[str]) -> list[Record]:
    async with tidings.open(location) as log:
        return [record async for record in log.read("news")]


def test_records_persist_across_reopen(tmp_path: Path) -> None:
    written = asyncio.run(write(tmp_path, count=3))
    assert [record.offset for record in written] == [0, 1, 2]
    assert asyncio.run(read(tmp_path)) == written
    assert asyncio.run(write(tmp_path, count=1))[0].offset == 3


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no POSIX file modes")
def test_folder_is_closed_to_other_users(tmp_path: Path) -> None:
    asyncio.run(write(tmp_path / "new", count=1))
    assert (tmp_path / "new").stat().st_mode & 0o777 == 0o700


def test_tilde_in_folder_path_is_expanded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("USERPROFILE" if sys.platform == "win32" else "HOME", str(tmp_path))
    written = asyncio.run(write("~/log", count=1))
    assert asyncio.run(read((tmp_path / "log").as_uri())) == written
    with broker(data="~/log") as kafka:
        assert kafka.records("news") == written


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot fork")
def test_folder_can_be_reopened_while_a_forked_child_lives(tmp_path: Path) -> None:
    async def fork() -> multiprocessing.process.BaseProcess:
        async with tidings.open(tmp_path):
            worker = multiprocessing.get_context("fork").Process(target=time.sleep, args=(60,))
            worker.start()
            return worker

    worker = asyncio.run(fork())
    try:
        assert len(asyncio.run(write(tmp_path, count=1))) == 1
    finally:
        worker.kill()
        worker.join()


def test_folder_opens_by_path_or_file_url(tmp_path: Path) -> None:
    folder = tmp_path / "a folder"
    written = asyncio.run(write(str(folder), count=1))
    assert asyncio.run(read(folder.as_uri())) == written


@pytest.mark.parametrize("location", ["s3://bucket", "postgresql://host/log", "memory://x"])
def test_unsupported_url_is_rejected(location: str) -> None:
    with pytest.raises(InvalidRequest, match="memory:"):
        asyncio.run(read(location))


def test_memory_logs_are_independent() -> None:
    async def main() -> None:
        async with tidings.open("memory:") as first, tidings.open("memory:") as second:
            await first.create_topic("a")
            assert list(await first.topics()) == ["a"]
            assert await second.topics() == {}

    asyncio.run(main())


def test_open_folder_cannot_be_opened_twice(tmp_path: Path) -> None:
    async def main() -> None:
        async with tidings.open(tmp_path):
            with pytest.raises(Unavailable, match=f"in use by process {os.getpid()}"):
                await read(tmp_path)

    asyncio.run(main())


def test_folder_is_locked_against_other_processes(tmp_path: Path) -> None:
    program = (
        "import asyncio, os, tidings\n"
        "async def main():\n"
        f"    async with tidings.open({str(tmp_path)!r}):\n"
        "        print(os.getpid(), flush=True)\n"
        "        await asyncio.sleep(3600)\n"
        "asyncio.run(main())\n"
    )
    with subprocess.Popen([sys.executable, "-c", program], stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            process_id = int(process.stdout.readline())
            with pytest.raises(Unavailable, match=f"in use by process {process_id}"):
                asyncio.run(read(tmp_path))
        finally:
            process.kill()
    asyncio.run(write(tmp_path, count=1))


def test_folder_with_unrelated_files_is_refused(tmp_path: Path) -> None:
    (tmp_path / "letters").mkdir()
    with pytest.raises(InvalidRequest, match="letters"):
        asyncio.run(read(tmp_path))


def test_missing_tidings_json_raises_corrupt(tmp_path: Path) -> None:
    asyncio.run(write(tmp_path, count=1))
    (tmp_path / "tidings.json").unlink()
    with pytest.raises(Corrupt):
        asyncio.run(read(tmp_path))


def test_appended_record_survives_sigkill(tmp_path: Path) -> None:
    program = (
        "import asyncio, os, signal, tidings\n"
        "async def main():\n"
        f"    async with tidings.open({str(tmp_path)!r}) as log:\n"
        "        await log.create_topic('news')\n"
        "        await log.append('news', b'kept')\n"
        "        os.kill(os.getpid(), signal.SIGKILL)\n"
        "asyncio.run(main())\n"
    )
    subprocess.run([sys.executable, "-c", program], check=False, timeout=WAIT_TIMEOUT_S)
    assert [record.value for record in asyncio.run(read(tmp_path))] == [b"kept"]


BILLING_PROGRAM = """
import asyncio, sys, tidings

async def main():
    async with tidings.open(sys.argv[1]) as log:
        async for order in log.read("orders", group="billing"):
            await log.append("invoices", order.value, commit=("billing", order))
            print(order.offset, flush=True)

asyncio.run(main())
"""


@pytest.mark.extended
def test_append_with_commit_is_exactly_once_across_kills(tmp_path: Path) -> None:
    orders = [b"%d" % number for number in range(120)]

    async def prepare() -> None:
        async with tidings.open(tmp_path) as log:
            await log.create_topic("orders")
            await log.create_topic("invoices")
            await log.append_many("orders", orders)

    asyncio.run(prepare())
    command = [sys.executable, "-c", BILLING_PROGRAM, str(tmp_path)]
    is_done = False
    while not is_done:
        with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
            assert process.stdout
            is_done = len(list(islice(process.stdout, 30))) < 30
            # If the program is still running, this kills it at an arbitrary point.
            process.kill()

    async def invoices() -> list[bytes | None]:
        async with tidings.open(tmp_path) as log:
            return [record.value async for record in log.read("invoices")]

    assert asyncio.run(invoices()) == orders


def test_importing_tidings_loads_only_the_finder_of_compiled_modules() -> None:
    program = (
        "import __future__, sys, importlib.machinery, warnings, zlib; before = set(sys.modules); "
        "import tidings; print(sorted(set(sys.modules) - before))"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=True
    )
    assert result.stdout == "['tidings', 'tidings.compiled']\n"


def test_compacted_topic_does_not_grow_across_short_program_runs(tmp_path: Path) -> None:
    configs = {"cleanup.policy": "compact", "segment.ms": "1", "min.cleanable.dirty.ratio": "0.1"}

    async def run_once() -> int:
        async with tidings.open(tmp_path) as log:
            await log.create_topic("state", configs=configs)
            for number in range(UPDATES):
                await log.append("state", b"%d" % number, key=b"count")
            return len([record async for record in log.read("state")])

    assert max(asyncio.run(run_once()) for _ in range(5)) <= 2 * UPDATES + 1


UPDATES = 10
