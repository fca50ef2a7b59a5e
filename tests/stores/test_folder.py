"""The data folder: creation, locking, and rejection of foreign folders."""

import os
import shutil
import subprocess
import sys
from pathlib import Path
from random import Random
from typing import Any

import pytest

from tests.support.stores.real_loop import run_real
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.maintenance.verify.folder import verify_folder
from tidings.ports import Appended
from tidings.stores.folder import BLOBS_FOLDER, IDENTITY_FILE, JOURNAL_FILE, open_folder
from tidings.stores.folder_lock import locked
from tidings.types import Slot


def test_new_folder_gets_a_permanent_cluster_id(tmp_path: Path) -> None:
    async def main() -> None:
        path = tmp_path / "made" / "here"
        async with open_folder(path, Random(1)) as folder:
            assert await folder.order.append(Slot(0), b"a") == Appended()
            await folder.blobs.put("x", b"1")
            cluster_id = folder.cluster_id
        assert len(cluster_id) == 22
        async with open_folder(path, Random(2)) as folder:
            assert folder.cluster_id == cluster_id
            assert await folder.order.read(Slot(0), 9) == [b"a"]
            assert await folder.blobs.get("x") == b"1"
        async with open_folder(tmp_path / "other", Random(2)) as folder:
            assert folder.cluster_id != cluster_id

    run_real(main())


def test_lock_error_names_the_owning_process(tmp_path: Path) -> None:
    command = [sys.executable, "-c", LOCKER_PROGRAM, str(tmp_path)]
    with locked(tmp_path):
        second = subprocess.run(command, capture_output=True, text=True, check=True)
    third = subprocess.run(command, capture_output=True, text=True, check=True)
    assert f"in use by process {os.getpid()}" in second.stdout
    assert third.stdout == "opened\n"


LOCKER_PROGRAM = """
import sys
from pathlib import Path
from tidings.errors import Unavailable
from tidings.stores.folder_lock import locked
try:
    with locked(Path(sys.argv[1])):
        print("opened")
except Unavailable as error:
    print(error)
"""


def test_lock_is_exclusive_within_one_process(tmp_path: Path) -> None:
    with (
        locked(tmp_path),
        pytest.raises(Unavailable, match="choose another folder"),
        locked(tmp_path),
    ):
        raise AssertionError("the lock was acquired twice")
    with locked(tmp_path):
        pass


def test_lock_is_released_despite_inherited_file_descriptor(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    copies: list[int] = []
    real_open = os.open

    def open_and_copy(*arguments: Any) -> int:
        file = real_open(*arguments)
        copies.append(os.dup(file))
        return file

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", open_and_copy)
        with locked(tmp_path):
            pass
    with locked(tmp_path):
        pass
    for copy in copies:
        os.close(copy)


def assert_open_fails(path: Path, error: type[Exception], match: str) -> None:
    async def main() -> None:
        with pytest.raises(error, match=match):
            async with open_folder(path, Random(1)):
                raise AssertionError("opening the folder should have failed")

    run_real(main())


def create_folder(path: Path) -> None:
    async def main() -> None:
        async with open_folder(path, Random(1)):
            pass

    run_real(main())


def test_folder_with_unrelated_files_is_refused_and_unchanged(tmp_path: Path) -> None:
    (tmp_path / "letters.txt").write_text("dear")
    assert_open_fails(tmp_path, InvalidRequest, r"holds letters\.txt")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["letters.txt", "lock"]


def test_interrupted_folder_creation_is_completed(tmp_path: Path) -> None:
    (tmp_path / f"{IDENTITY_FILE}.new").write_text("{")
    create_folder(tmp_path)


def test_missing_identity_file_raises_corrupt(tmp_path: Path) -> None:
    create_folder(tmp_path)
    (tmp_path / IDENTITY_FILE).unlink()
    assert_open_fails(tmp_path, Corrupt, "lost")


@pytest.mark.parametrize("is_empty", [False, True])
def test_missing_or_empty_journal_raises_corrupt(tmp_path: Path, *, is_empty: bool) -> None:
    create_folder(tmp_path)
    (tmp_path / JOURNAL_FILE).unlink()
    if is_empty:
        (tmp_path / JOURNAL_FILE).touch()
    assert_open_fails(tmp_path, Corrupt, f"lost {JOURNAL_FILE}")


def test_folder_opens_if_first_start_died_before_creating_journal(
    tmp_path: Path,
) -> None:
    create_folder(tmp_path)
    (tmp_path / JOURNAL_FILE).unlink()
    shutil.rmtree(tmp_path / BLOBS_FOLDER)
    # An empty blobs folder may already exist as a mount point.
    (tmp_path / BLOBS_FOLDER).mkdir()
    create_folder(tmp_path)


@pytest.mark.parametrize("text", ["", "{", '{"format": 1}', "\udcff"])
def test_damaged_identity_file_raises_corrupt(tmp_path: Path, text: str) -> None:
    create_folder(tmp_path)
    (tmp_path / IDENTITY_FILE).write_text(text, errors="surrogateescape")
    assert_open_fails(tmp_path, Corrupt, "damaged")


@pytest.mark.parametrize(("layout", "advice"), [(1, "that created it"), (3, "a newer")])
def test_unsupported_layout_version_is_refused_with_advice(
    tmp_path: Path, layout: int, advice: str
) -> None:
    create_folder(tmp_path)
    (tmp_path / IDENTITY_FILE).write_text(f'{{"format": {layout}, "cluster_id": "x"}}')
    assert_open_fails(tmp_path, Corrupt, f"layout {layout}.*{advice}")


def test_damaged_journal_raises_corrupt_on_every_open(tmp_path: Path) -> None:
    create_folder(tmp_path)
    (tmp_path / JOURNAL_FILE).write_bytes(b"something else, long enough" * 100)
    assert_open_fails(tmp_path, Corrupt, "damaged")
    assert_open_fails(tmp_path, Corrupt, "damaged")


def test_uncreatable_folder_raises_unavailable(tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    assert_open_fails(tmp_path / "file" / "folder", Unavailable, "cannot be used")


def test_exception_in_with_block_propagates_unchanged(tmp_path: Path) -> None:
    async def main() -> None:
        with pytest.raises(ConnectionError):
            async with open_folder(tmp_path, Random(1)):
                raise ConnectionError("unrelated error")

    run_real(main())


@pytest.mark.parametrize("name", [".gitkeep", ".gitignore", ".DS_Store", "._blobs", "Thumbs.db"])
def test_files_of_git_and_file_managers_are_ignored_and_kept(tmp_path: Path, name: str) -> None:
    async def use() -> None:
        async with open_folder(tmp_path, Random(1)) as folder:
            await folder.blobs.put("x", b"1")

    (tmp_path / name).touch()
    run_real(use())
    paths = [folder / name for folder in (tmp_path, *tmp_path.rglob("*")) if folder.is_dir()]
    for path in paths:
        path.write_bytes(b"theirs")
    run_real(use())
    report = verify_folder(tmp_path)
    assert (report.damages, report.blob_count) == ([], 1)
    assert [path.read_bytes() for path in paths] == [b"theirs"] * 5
