"""`tidings copy` between data folders, including its errors."""

import asyncio
import os
import pty
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

import tidings
from tidings.cli.operations.copy import copy
from tidings.errors import Unavailable
from tidings.maintenance.copy import blobs
from tidings.maintenance.copy.copier import Copier
from tidings.maintenance.copy.folders import FolderDestination
from tidings.maintenance.verify import verify_folder
from tidings.stores.folder import fill_folder, finish_folder

VALUES = [b"%d" % number for number in range(20)] + [b"." * 200_000]


def run_copy(*options: object, answer: str = "yes\n") -> Result:
    return CliRunner().invoke(copy, [str(option) for option in options], input=answer)


async def fill(folder: Path) -> None:
    async with tidings.open(folder) as log:
        await log.create_topic("news")
        for value in VALUES:
            await log.append("news", value)


async def read(folder: Path) -> Sequence[bytes | None]:
    async with tidings.open(folder) as log:
        return [record.value async for record in log.read("news")]


def contents(folder: Path) -> dict[str, bytes]:
    return {
        str(path.relative_to(folder)): path.read_bytes()
        for path in sorted(folder.rglob("*"))
        if path.is_file()
    }


@pytest.fixture
def source(tmp_path: Path) -> Path:
    folder = tmp_path / "source"
    asyncio.run(fill(folder))
    return folder


def test_backup_copies_all_records_and_source_stays_usable(source: Path, tmp_path: Path) -> None:
    backup = tmp_path / "backup"
    result = run_copy("--keep-source", "--from", source, "--to", backup)
    assert result.exit_code == 0, result.output
    assert verify_folder(backup).is_sound
    assert asyncio.run(read(backup)) == VALUES
    assert asyncio.run(read(source)) == VALUES


@pytest.mark.parametrize("limit", [("GROUP_BYTES_MAX", 800_000), ("GROUP_BLOBS_MAX", 8)])
def test_interleaved_blobs_are_copied_into_a_few_packs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, limit: tuple[str, int]
) -> None:
    source, backup = tmp_path / "source", tmp_path / "backup"
    values = [bytes([number]) * 100_000 for number in range(20)]

    async def interleave() -> None:
        async with tidings.open(source) as log:
            for topic in ("news", "sports"):
                await log.create_topic(topic)
            for value in values:
                await log.append("news", value)
                await log.append("sports", value)

    asyncio.run(interleave())
    monkeypatch.setattr(blobs, *limit)
    assert run_copy("--keep-source", "--from", source, "--to", backup).exit_code == 0
    folders = [
        Path(name).parent.name
        for name, data in contents(backup / "blobs").items()
        if len(data) > 100_000
    ]
    assert folders in (["packs"] * 4, ["packs"] * 5)
    assert verify_folder(backup).is_sound
    assert asyncio.run(read(backup)) == values


def copy_on_terminal(reply: bytes, *options: object) -> tuple[int, str]:
    """Run the command on a pseudo-terminal; return its exit status and its output."""
    controller, terminal = pty.openpty()
    try:
        os.write(controller, reply)
        command = [sys.executable, "-m", "tidings", "copy", *map(str, options)]
        result = subprocess.run(
            command, stdin=terminal, stdout=terminal, stderr=terminal, check=False, timeout=120
        )
        return result.returncode, os.read(controller, 65_536).decode()
    finally:
        os.close(controller)
        os.close(terminal)


@pytest.mark.extended
def test_move_on_terminal_requires_confirmation(source: Path, tmp_path: Path) -> None:
    moved, before = tmp_path / "moved", contents(source)
    status, output = copy_on_terminal(b"\n", "--from", source, "--to", moved)
    assert status == 1
    assert "use --keep-source" in output
    assert not moved.exists()
    assert contents(source) == before
    status, output = copy_on_terminal(b"y\n", "--from", source, "--to", moved)
    assert status == 0, output
    assert asyncio.run(read(moved)) == VALUES


@pytest.mark.parametrize("option", ["--yes", "--keep-source"])
def test_script_must_confirm_a_move(source: Path, tmp_path: Path, option: str) -> None:
    before = contents(source)
    for answer in ("", "no\n", "orders\nyes\n"):
        refused = run_copy("--from", source, "--to", tmp_path / "new", answer=answer)
        assert refused.exit_code == 1
        assert "--yes" in refused.output
        assert "--keep-source" in refused.output
    assert (contents(source), (tmp_path / "new").exists()) == (before, False)
    result = run_copy(option, "--from", source, "--to", tmp_path / "new", answer="")
    assert result.exit_code == 0, result.output


def test_moved_folder_refuses_to_open_but_can_be_backed_up(source: Path, tmp_path: Path) -> None:
    moved, backup = tmp_path / "moved", tmp_path / "again"
    result = run_copy("--from", source, "--to", moved)
    assert result.exit_code == 0
    assert "The source ends now" in result.output, "scripts depend on this line"
    assert asyncio.run(read(moved)) == VALUES
    with pytest.raises(Unavailable, match=f"has moved to {moved}"):
        asyncio.run(read(source))
    assert verify_folder(source).is_sound
    refused = run_copy("--from", source, "--to", backup)
    assert refused.exit_code == 2
    assert f"already moved to {moved}" in refused.output
    assert run_copy("--keep-source", "--from", source, "--to", backup).exit_code == 0
    assert asyncio.run(read(backup)) == VALUES


def test_copy_is_complete_if_killed_after_releasing_destination(
    source: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    release = FolderDestination.release

    async def release_and_crash(self: FolderDestination) -> None:
        await release(self)
        raise Unavailable("killed")

    middle, last = tmp_path / "middle", tmp_path / "last"
    with monkeypatch.context() as patch:
        patch.setattr(FolderDestination, "release", release_and_crash)
        assert run_copy("--from", source, "--to", middle).exit_code == 1
    assert "that copy is complete" in run_copy("--from", source, "--to", middle).output
    assert asyncio.run(read(middle)) == VALUES
    # The data can be moved again.
    result = run_copy("--from", middle, "--to", last)
    assert result.exit_code == 0, result.output
    assert asyncio.run(read(last)) == VALUES


def test_folder_cannot_be_opened_while_copy_is_filling_it(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with fill_folder(tmp_path / "new") as folder:
            with pytest.raises(Unavailable, match="`tidings copy` is filling"):
                await read(tmp_path / "new")
            finish_folder(folder, "a" * 22)
            with pytest.raises(Unavailable, match="in use by process"):
                await read(tmp_path / "new")

    asyncio.run(scenario())


def test_nonempty_destination_is_refused_and_unchanged(source: Path, tmp_path: Path) -> None:
    other, unrelated = tmp_path / "other", tmp_path / "strange"
    asyncio.run(fill(other))
    unrelated.mkdir()
    (unrelated / "letter.txt").write_text("dear")
    for folder in (other, unrelated, source):
        before = contents(folder)
        result = run_copy("--from", source, "--to", folder)
        assert result.exit_code == 2
        assert "choose an empty folder" in result.output
        assert contents(folder) == before
    assert asyncio.run(read(source)) == VALUES


def test_invalid_source_or_destination_folder_is_rejected(source: Path, tmp_path: Path) -> None:
    text_file, incomplete = tmp_path / "letter.txt", tmp_path / "part"
    text_file.write_text("dear")
    incomplete.mkdir()
    (incomplete / "journal.sqlite").touch()
    for paths, reason in [
        ((source, text_file), "is a file"),
        ((source, text_file / "new"), "cannot be used"),
        ((source, source / "backup"), "must not be inside"),
        ((text_file, tmp_path / "new"), "is not the data folder"),
        ((incomplete, tmp_path / "new"), "it is incomplete"),
    ]:
        result = run_copy("--from", paths[0], "--to", paths[1])
        assert result.exit_code in {1, 2}
        assert reason in " ".join(result.output.split())
    assert text_file.read_text() == "dear"
    assert asyncio.run(read(source)) == VALUES


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (["--to", "mysql://me:secret@host/db"], "is not an order store"),
        (["--to", "etcd://me:secret@host"], "needs a blob store"),
        (["--to", "postgres://me:sec/ret@host/db"], "contains an unescaped /"),
        (["--to", "etcd://host", "--to-blobs", "ftp://me:secret@host"], "is not a blob store"),
        (["--to", "folder", "--to-blobs", "s3://me:secret@bucket"], "is a folder"),
        (["--to", "memory:"], "In-memory data cannot be copied"),
    ],
)
def test_invalid_location_error_omits_password(
    source: Path, options: list[str], reason: str
) -> None:
    result = run_copy("--from", source, *options)
    assert result.exit_code == 2
    assert reason in result.output
    assert "secret" not in result.output
    assert "ret@" not in result.output


@pytest.mark.parametrize(("options", "status"), [((), 3), (("--no-strict",), 0)])
def test_move_that_loses_data_after_the_source_has_ended_is_incomplete(
    source: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, options: tuple[str], status: int
) -> None:
    copy_round = Copier._copy_round

    async def lose_a_blob_at_the_end(copier: Copier, stores):
        failures = await copy_round(copier, stores)
        return failures | ({"data/1": "blob data/1 is missing"} if copier.slots.ended else {})

    monkeypatch.setattr(Copier, "_copy_round", lose_a_blob_at_the_end)
    result = run_copy("--from", source, "--to", tmp_path / "new", *options)
    assert result.exit_code == status
    assert "All data that the source has not lost has moved" in result.output
