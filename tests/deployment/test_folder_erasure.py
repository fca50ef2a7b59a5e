"""No file of a real data folder keeps an erased record."""

from dataclasses import replace

import pytest

from tests.support.engine.erasure import erase, mark, marks_in
from tests.support.engine.single_node import A, make_log, read_all, running
from tests.support.stores.real_loop import run_real
from tidings.core.pages import PageFormat
from tidings.deployment.standalone import FOLDER_ENGINE, in_folder
from tidings.engine.log import NewBatch
from tidings.engine.upkeep import delete_delay
from tidings.maintenance.copy.folders import FolderView
from tidings.maintenance.verify.folder import verify_folder
from tidings.stores.files import pack_cleaner, packs
from tidings.types import TopicPartition

KEPT = TopicPartition("kept", 0)


def stored(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    # Closing a file would drop this process's locks on it, so no log may be open.
    return marks_in(b"".join(path.read_bytes() for path in files), "a")


@pytest.mark.parametrize("has_holes", [True, False])
def test_pass_removes_small_and_large_records_from_all_files(tmp_path, monkeypatch, has_holes):
    monkeypatch.setattr(delete_delay, "LOOKUP_S", 0)
    for module in () if has_holes else (packs, pack_cleaner):
        monkeypatch.setattr(module, "punch_hole", lambda *_: False)
    options = {
        "settings": replace(FOLDER_ENGINE, collect_interval_s=0.5),
        "page_format": PageFormat(32, 1000, 10**7, has_segments=True),
    }
    values = [bytes([number]) * (200_000 if number % 2 else 3000) for number in range(50)]

    async def main():
        async with (
            in_folder(tmp_path) as folder,
            running(log := make_log(folder.order, folder.blobs, **options)),
        ):
            for number, value in enumerate(values):
                marked = mark("a", number) * (len(value) // 15)
                await log.append_all(
                    [NewBatch(A, marked), NewBatch(KEPT, value)], create_topics=True
                )
            await log.delete_records(A, 40)
        assert len(stored(tmp_path)) == 50
        async with (
            in_folder(tmp_path) as folder,
            running(log := make_log(folder.order, folder.blobs, life=2, **options)),
        ):
            await erase(log)
            assert await read_all(log, KEPT) == values

    run_real(main())
    assert stored(tmp_path) == set(range(40, 50))
    assert not verify_folder(tmp_path).damages


def test_backup_goes_on_if_a_pack_is_deleted_before_it_is_read(tmp_path):
    async def main():
        async with in_folder(tmp_path) as folder:
            await folder.blobs.put_many({"data/a/1": b"deleted"})
            view = FolderView(tmp_path)
            await folder.blobs.delete("data/a/1")
            assert not list((tmp_path / "blobs" / "packs").iterdir())
            assert await view.get("data/a/1") is None
            await view.close()

    run_real(main())
