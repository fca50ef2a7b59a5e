"""Stores keep their acknowledged writes when their process is killed."""

import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import pytest

from tests import ROOT
from tests.support.stores.real_loop import run_real
from tests.support.stores.store_until_killed import blob_of, entry_of, find_end, name_of
from tidings.ports import Trimmed
from tidings.stores.folder import open_folder
from tidings.types import Slot

KILLS = 8
LINES_MAX = 120

SCRIPT = ROOT / "tests/support/stores/store_until_killed.py"


@dataclass
class Acknowledged:
    """The writes that the processes acknowledged."""

    appended: int = -1
    """The last acknowledged slot."""
    trimmed: int = 0
    deleted: list[int] = field(default_factory=list)

    def record(self, line: str) -> None:
        match line.split():
            case ["appended", slot]:
                assert int(slot) in (self.appended + 1, self.appended + 2)
                self.appended = int(slot)
            case ["trimmed", below]:
                self.trimmed = int(below)
            case ["deleted", slot]:
                self.deleted.append(int(slot))
            case _:
                assert line == "open\n"


def run_and_kill(folder: Path, line_count: int, acked: Acknowledged) -> None:
    process = subprocess.Popen(
        [sys.executable, str(SCRIPT), str(folder)], stdout=subprocess.PIPE, text=True
    )
    with process:
        assert process.stdout is not None
        for _, line in zip(range(line_count), process.stdout, strict=False):
            acked.record(line)
        process.kill()
        # Lines printed before the kill also count as acknowledged.
        for line in process.stdout:
            if line.endswith("\n"):
                acked.record(line)


async def check_recovered(path: Path, acked: Acknowledged) -> None:
    async with open_folder(path, Random(1)) as folder:
        end = await find_end(folder)
        assert end in (acked.appended + 1, acked.appended + 2)
        first = 0
        while await folder.order.read(Slot(first), 1) == Trimmed():
            first += 1
        assert first >= acked.trimmed
        assert await folder.order.read(Slot(first), end) == list(map(entry_of, range(first, end)))
        for slot in range(first, end):
            assert await folder.blobs.get(name_of(slot)) == blob_of(slot)
        for slot in acked.deleted:
            assert await folder.blobs.get(name_of(slot)) is None
    assert list((path / "blobs" / "new").iterdir()) == []


@pytest.mark.real
def test_acknowledged_writes_survive_sigkill(tmp_path: Path) -> None:
    rng = Random("kills")
    acked = Acknowledged()
    for _ in range(KILLS):
        run_and_kill(tmp_path, rng.randrange(1, LINES_MAX), acked)
        run_real(check_recovered(tmp_path, acked))
    assert acked.trimmed > 0
