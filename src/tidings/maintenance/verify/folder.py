"""Verifies a data folder that no process has open, without changing it.

First, each untrimmed slot, each cell and each blob is checked individually. Then the index is
walked to find the records that the damage affects.
"""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import apsw

from tidings.core.entry import Entry, decode_entry
from tidings.core.salvage import salvage_entry
from tidings.errors import Corrupt, Unavailable
from tidings.maintenance.verify.index import FindMalformed, Journal, find_nothing, walk_index
from tidings.maintenance.verify.report import Report
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.folder import BLOBS_FOLDER, JOURNAL_FILE, read_identity
from tidings.stores.folder_lock import locked
from tidings.stores.sqlite import wal
from tidings.stores.sqlite.connection import connect_reader, quick_check, translated
from tidings.stores.sqlite.rows import check_slot, damaged_cells, read_boundary, read_cell
from tidings.stores.transfer import decode_end
from tidings.types import Slot


def verify_folder(path: Path, find_malformed: FindMalformed = find_nothing) -> Report:
    """Read everything in a data folder; `find_malformed` checks each record batch.

    Raises:
        Unavailable: The path is not a data folder, is unreadable, or is open in another process.
    """
    if not (path / JOURNAL_FILE).exists():
        raise Unavailable(f"{path} is not a data folder: it has no {JOURNAL_FILE}")
    report = Report()
    try:
        with locked(path):
            _verify(path, report, find_malformed)
    except OSError as error:
        raise Unavailable(f"cannot read {path}: {error}") from error
    return report


def _verify(path: Path, report: Report, find_malformed: FindMalformed) -> None:
    try:
        read_identity(path)
    except (Corrupt, FileNotFoundError) as error:
        report.damages.append(str(error))
    files = BlobFiles(path / BLOBS_FOLDER)
    torn_blobs: dict[str, str] = {}
    sound_blobs = _read_blobs(files, report, torn_blobs)
    try:
        journal = _read_journal(path / JOURNAL_FILE, report)
    except Corrupt as error:
        report.damages += [f"{error}; its entries are unknown", *torn_blobs.values()]
        return
    referenced = walk_index(journal, files, sound_blobs, report, find_malformed)
    report.damages += [text for name, text in torn_blobs.items() if name in referenced]
    orphans = [name for name in (*sound_blobs, *torn_blobs) if name not in referenced]
    report.orphan_count = len(orphans)


def _read_blobs(files: BlobFiles, report: Report, torn: dict[str, str]) -> dict[str, None]:
    """Read every blob, and return the names of the intact ones.

    Blobs that a power failure may have left incomplete are added to `torn`. If nothing refers to
    them, they were never acknowledged, and no record is lost.
    """
    names: dict[str, None] = {}
    for location in files.places():
        report.blob_count += 1
        try:
            names[files.check(location)] = None
        except Corrupt as error:
            text = f"{error} ({location.path})"
            name = files.torn_blob(location)
            if name is None:
                report.damages.append(text)
            else:
                torn[name] = text
    return names


def _read_journal(path: Path, report: Report) -> Journal:
    """Read every row of the journal's SQLite file.

    Raises:
        Corrupt: The file cannot be read at all.
    """
    log = wal.look(path)
    with translated(), closing(connect_reader(path)) as connection:
        if log is not None:
            _check_log(path, log, report)
        report.damages += [f"the journal file: {text}" for text in quick_check(connection)]
        report.damages += [f"cell {name!r} is damaged" for name in damaged_cells(connection)]
        boundary = read_boundary(connection)
        entries = dict(_read_slots(connection, boundary, report))
        report.slot_count = len(entries)
        cell = read_cell(connection, "checkpoint")
    return Journal(entries, cell)


def _check_log(path: Path, log: wal.Wal, report: Report) -> None:
    try:
        wal.check(log, wal.frames_used(path))
    except Corrupt as error:
        report.damages.append(str(error))


def _decoded(slot: Slot, data: bytes, report: Report) -> Entry:
    """Decode an entry as a broker does, and report any part that a broker would skip.

    Raises:
        Corrupt: The entry is damaged.
    """
    try:
        return decode_entry(data)
    except Corrupt as error:
        entry = salvage_entry(data)
        report.damages.append(f"slot {slot}: {error}; brokers skip the invalid operations")
        return entry


def _read_slots(
    connection: apsw.Connection, boundary: Slot, report: Report
) -> Iterator[tuple[Slot, Entry]]:
    """Yield the intact slots, and report the damaged ones."""
    expected = boundary
    rows = connection.execute(
        "SELECT slot, entry, crc FROM slot WHERE slot >= ? ORDER BY slot", (boundary,)
    )
    try:
        for slot, entry, crc in rows:
            if slot != expected:
                report.damages.append(f"slots {expected} to {slot - 1} are missing")
            expected = Slot(slot + 1)
            try:
                check_slot(Slot(slot), slot, entry, crc)
                if decode_end(entry) is not None:
                    # The end marker of a journal that `tidings copy` has moved.
                    return
                yield Slot(slot), _decoded(Slot(slot), entry, report)
            except Corrupt as error:
                report.damages.append(str(error))
    except (apsw.Error, UnicodeDecodeError) as error:
        report.damages.append(f"slots from {expected} onward cannot be read: {error}")
