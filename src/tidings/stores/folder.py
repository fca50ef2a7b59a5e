"""The data folder of a broker: its layout, its identity, and its lock.

tidings.json           the version of this layout, and the cluster's id; written once
lock                   locked by the process that has the folder open: `folder_lock`
wanted                 exists while another process waits for the folder
journal.sqlite         the order store, `tidings.stores.sqlite`; with SQLite's -wal and -shm
blobs/                 the blob store: `tidings.stores.files`
"""

import base64
import contextlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random

import msgspec

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.errors import Corrupt, InvalidRequest, Unavailable
from tidings.stores.direct_writes import DirectWrites
from tidings.stores.files import FileBlobStore
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.files.ignored_files import list_folder
from tidings.stores.files.system_calls import sync, sync_folder
from tidings.stores.folder_lock import LOCK_FILE, WANTED_FILE, InUse, locked
from tidings.stores.sqlite import SqliteOrderStore
from tidings.stores.transfer import CELL, refuse_moved

IDENTITY_FILE = "tidings.json"
JOURNAL_FILE = "journal.sqlite"
BLOBS_FOLDER = "blobs"

FORMAT_VERSION = 2
"""Version 2 stores blobs in packs, and also ends a page based on the size of its blobs."""

CLUSTER_ID_BYTES = 16


class FolderIdentity(msgspec.Struct, frozen=True):
    """The contents of `tidings.json`."""

    format: int
    cluster_id: str
    """As in Kafka: 16 random bytes as 22 characters of URL-safe base64."""


class Folder(msgspec.Struct, frozen=True):
    """An open data folder."""

    path: Path
    order: SqliteOrderStore
    blobs: FileBlobStore
    cluster_id: str


@asynccontextmanager
async def open_folder(
    path: Path, rng: Random, *, owns_process: bool = False
) -> AsyncIterator[Folder]:
    """Open or create a data folder, and close it on exit; `rng` generates a new cluster id.

    Opening blocks the event loop for a few milliseconds, so call this before serving requests.
    A caller that `owns_process` allows what `tidings.stores.direct_writes` describes.

    Raises:
        Unavailable: Another process has it open, or it cannot be used; the message says which.
        AccessDenied: Its data has moved to other stores.
        InvalidRequest: The folder belongs to another program.
        Corrupt: The folder is damaged, or was written by a later version.
    """
    async with open_any_folder(path, rng, owns_process=owns_process) as folder:
        refuse_moved(await folder.order.read_cell(CELL))
        yield folder


@asynccontextmanager
async def open_any_folder(
    path: Path, rng: Random, *, owns_process: bool = False
) -> AsyncIterator[Folder]:
    """Like `open_folder`, but also opens a folder whose data has moved.

    Raises:
        Unavailable, InvalidRequest, Corrupt: See `open_folder`.
    """
    async with contextlib.AsyncExitStack() as stack:
        direct_writes = (
            stack.enter_context(contextlib.closing(DirectWrites())) if owns_process else None
        )
        try:
            folder = _open(
                path, lambda: _read_or_make_identity(path, rng).cluster_id, stack, direct_writes
            )
        except InUse as error:
            # Only a copy creates the journal before the identity, and it has to finish.
            if (path / JOURNAL_FILE).exists() and not (path / IDENTITY_FILE).exists():
                raise InUse(
                    f"`tidings copy` is filling the data folder {path}: start again once it is done"
                ) from error
            raise
        yield folder


@asynccontextmanager
async def fill_folder(path: Path) -> AsyncIterator[Folder]:
    """Open or create a folder for data from other stores.

    It has no cluster id, and no broker opens it, before `finish_folder`.

    Raises:
        Unavailable, Corrupt: See `open_folder`.
        InvalidRequest: It has other files, or the data of a broker. Nothing was changed.
    """
    _check_fillable(path)
    async with contextlib.AsyncExitStack() as stack:
        yield _open(path, lambda: "", stack)


def _check_fillable(path: Path) -> None:
    if (path / IDENTITY_FILE).exists():
        raise InvalidRequest(
            f"{path} already holds a broker's data. If `tidings copy` filled it, that copy is "
            "complete. Otherwise choose an empty folder"
        )
    if path.exists() and not (path / JOURNAL_FILE).exists():
        _reject_foreign_files(path)


def finish_folder(folder: Folder, cluster_id: str) -> None:
    """Mark a filled folder as ready for brokers; blocks for a few milliseconds.

    Raises:
        OSError: The folder may not have been marked.
    """
    _write_identity(folder.path, cluster_id)


async def clear_folder(path: Path) -> None:
    """Delete the data of a folder, for tests. Its cluster id and all foreign files stay.

    Raises:
        Unavailable: Another process has it open.
        OSError: It cannot be changed.
    """
    with locked(path):
        BlobFiles(path / BLOBS_FOLDER).clear()
        for suffix in ("", "-wal", "-shm"):
            (path / f"{JOURNAL_FILE}{suffix}").unlink(missing_ok=True)
        # Without a journal, the folder would count as damaged.
        await SqliteOrderStore(path / JOURNAL_FILE).close()


def _open(
    path: Path,
    identify: Callable[[], str],
    stack: contextlib.AsyncExitStack,
    direct_writes: DirectWrites | None = None,
) -> Folder:
    """Open all parts. `stack` closes them in reverse order, so the lock is released last."""
    try:
        stack.enter_context(locked(path))
        cluster_id = identify()
        _check_journal_exists(path)
        order = SqliteOrderStore(path / JOURNAL_FILE, direct_writes=direct_writes)
        stack.push_async_callback(order.close)
        blobs = FileBlobStore(path / BLOBS_FOLDER, DATA_BLOBS)
        stack.push_async_callback(blobs.close)
    except OSError as error:
        raise Unavailable(f"the data folder {path} cannot be used: {error}") from error
    return Folder(path, order, blobs, cluster_id)


def read_identity(path: Path) -> FolderIdentity:
    """Return the identity of a data folder.

    Raises:
        FileNotFoundError: The folder has no identity file.
        Corrupt: The identity file is damaged, or has another format version.
    """
    data = (path / IDENTITY_FILE).read_bytes()
    try:
        identity = msgspec.json.decode(data, type=FolderIdentity)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise Corrupt(f"{path / IDENTITY_FILE} is damaged: {error}") from error
    if identity.format != FORMAT_VERSION:
        advice = (
            "a newer Tidings" if identity.format > FORMAT_VERSION else "the version that created it"
        )
        raise Corrupt(
            f"the data folder {path} has layout {identity.format}, but this version supports "
            f"{FORMAT_VERSION}: use {advice}"
        )
    return identity


def _read_or_make_identity(path: Path, rng: Random) -> FolderIdentity:
    with contextlib.suppress(FileNotFoundError):
        return read_identity(path)
    if (path / JOURNAL_FILE).exists():
        raise Corrupt(
            f"the data folder {path} has lost {IDENTITY_FILE}; restore it from a backup. If "
            "`tidings copy` was filling the folder, let that finish, or start it again"
        )
    _reject_foreign_files(path)
    cluster_id = base64.urlsafe_b64encode(rng.randbytes(CLUSTER_ID_BYTES)).decode().rstrip("=")
    return _write_identity(path, cluster_id)


def _reject_foreign_files(path: Path) -> None:
    foreign = [item.name for item in list_folder(path) if item.name not in _OWN_NAMES]
    if foreign:
        raise InvalidRequest(
            f"{path} holds {foreign[0]}, which does not belong to Tidings: choose an empty folder"
        )


def _write_identity(path: Path, cluster_id: str) -> FolderIdentity:
    identity = FolderIdentity(format=FORMAT_VERSION, cluster_id=cluster_id)
    _write_whole(path / IDENTITY_FILE, msgspec.json.encode(identity) + b"\n")
    return identity


def _check_journal_exists(path: Path) -> None:
    """Refuse to create an empty journal next to the blobs of a lost journal.

    The journal is created before the blob folder, so a crash cannot cause this state.
    """
    journal = path / JOURNAL_FILE
    if BlobFiles(path / BLOBS_FOLDER).is_prepared and not (
        journal.exists() and journal.stat().st_size
    ):
        raise Corrupt(f"the data folder {path} has lost {JOURNAL_FILE}; restore it from a backup")


_OWN_NAMES = (LOCK_FILE, WANTED_FILE, BLOBS_FOLDER, f"{IDENTITY_FILE}.new", "lost+found")


def _write_whole(path: Path, data: bytes) -> None:
    """Write a file atomically, so that a crash never leaves part of it."""
    new = path.with_name(f"{path.name}.new")
    with new.open("wb") as file:
        file.write(data)
        file.flush()
        sync(file.fileno())
    new.replace(path)
    for folder in (path.parent, path.parent.parent):
        sync_folder(folder)
