"""Packs lose the bytes and the space of deleted blobs, with and without hole punching."""

import os
from contextlib import closing
from itertools import count

import pytest

from tests.support.engine.erasure import mark, marks_in
from tidings.stores.files import blob_files, pack_cleaner, packs
from tidings.stores.files.blob_files import BlobFiles

COUNT = 10
KEPT = {0, 2, 5, 8}


@pytest.fixture
def without_holes(monkeypatch):
    for module in (packs, pack_cleaner):
        monkeypatch.setattr(module, "punch_hole", lambda *_: False)


def data_of(number):
    return mark("blob", number) * 12_345


def open_files(folder):
    files = BlobFiles(folder, "data/")
    files.prepare()
    return closing(files)


def fill(files, kept=KEPT):
    for number in range(COUNT):
        files.put(f"data/a/{number}", data_of(number))
    files.delete(*(f"data/a/{number}" for number in range(COUNT) if number not in kept))


def contents(folder):
    return b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())


def readable(files):
    return {n for n in range(COUNT + 1) if files.get(f"data/a/{n}") == data_of(n)}


def scrub(files):
    for path, version in files.cleaner.unscrubbed().items():
        files.cleaner.scrub(path, version)


def shrink(files, live_share=0.9, spare_bytes=10**9):
    while files.shrink(live_share, spare_bytes):
        pass


@pytest.mark.parametrize("has_holes", [True, False])
def test_scrub_overwrites_deleted_blobs_of_a_growing_pack(tmp_path, request, has_holes):
    if not has_holes:
        request.getfixturevalue("without_holes")
    with open_files(tmp_path) as files:
        fill(files)
        assert len(marks_in(contents(tmp_path), "blob")) == COUNT
        scrub(files)
        assert marks_in(contents(tmp_path), "blob") == KEPT
        assert not files.cleaner.unscrubbed()
        files.put("data/a/10", data_of(10))
        files.delete("data/a/0")
        scrub(files)
    assert marks_in(contents(tmp_path), "blob") == readable(BlobFiles(tmp_path)) == {2, 5, 8, 10}


def test_incomplete_blob_is_overwritten_only_in_a_closed_pack(tmp_path):
    with open_files(tmp_path) as files:
        fill(files, kept={0, 9})
        (pack,) = (tmp_path / "packs").iterdir()
        os.truncate(pack, pack.stat().st_size - 10)
        scrub(files)
        assert marks_in(contents(tmp_path), "blob") == {0, 9}
    with open_files(tmp_path) as files:
        scrub(files)
        assert marks_in(contents(tmp_path), "blob") == readable(files) == {0}


@pytest.mark.usefixtures("without_holes")
def test_shrink_frees_space_within_its_limits(tmp_path):
    with open_files(tmp_path) as files:
        fill(files, kept={0, 2, 5, 9})
        size_bytes, backup = len(contents(tmp_path)), BlobFiles(tmp_path)
        assert readable(backup) == {0, 2, 5, 9}
        assert files.get_ranges([("data/a/5", 0, 8)]) == b"<blob 5>"
        shrink(files, live_share=0.1)
        shrink(files, spare_bytes=1000)
        assert len(contents(tmp_path)) == size_bytes
        shrink(files)
        assert len(contents(tmp_path)) < 0.41 * size_bytes
        assert files.get_ranges([("data/a/5", 0, 8)]) == b"<blob 5>"
        files.put("data/a/10", data_of(10))
        assert readable(files) == readable(BlobFiles(tmp_path)) == {0, 2, 5, 9, 10}
        assert readable(backup) == {0, 2, 5, 9}


@pytest.mark.usefixtures("without_holes")
def test_blob_that_moves_during_a_lookup_is_found(tmp_path, monkeypatch):
    with open_files(tmp_path) as files:
        fill(files)
        find = files._packs.find
        monkeypatch.setattr(files._packs, "find", lambda name: shrink(files) or find(name))
        assert files.get("data/a/5") == data_of(5)


@pytest.mark.usefixtures("without_holes")
@pytest.mark.parametrize("damaged", [b"data/a/5", b"data/a/9", b"<blob 9>"])
def test_shrink_never_cuts_off_a_damaged_blob(tmp_path, damaged):
    with open_files(tmp_path) as files:
        fill(files, kept={0, 5, 9})
    (pack,) = (tmp_path / "packs").iterdir()
    pack.write_bytes(data := pack.read_bytes().replace(damaged, b"damaged!", 1))
    with open_files(tmp_path) as files:
        shrink(files)
    assert pack.read_bytes() == data


@pytest.mark.usefixtures("without_holes")
@pytest.mark.parametrize(
    ("module", "call"), [(blob_files, "write_blob"), (blob_files, "sync_folder"), (packs, "sync")]
)
@pytest.mark.parametrize("failing", range(3))
def test_d6_interrupted_shrink_loses_nothing(tmp_path, monkeypatch, module, call, failing):
    calls, original = count(), getattr(module, call)

    def fail_once(*arguments):
        if next(calls) == failing:
            raise OSError("killed")
        original(*arguments)

    with open_files(tmp_path) as files:
        fill(files, kept={2, 4, 5, 8})
        monkeypatch.setattr(module, call, fail_once)
        with pytest.raises(OSError, match="killed"):
            shrink(files)
    with open_files(tmp_path) as files:
        assert readable(files) == {2, 4, 5, 8}
        files.delete("data/a/8")
        shrink(files)
        scrub(files)
        assert marks_in(contents(tmp_path), "blob") == readable(files) == {2, 4, 5}
