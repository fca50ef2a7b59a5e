"""A data folder as the source or destination of a copy."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.deployment.identity import SECRET_BYTES, Identity
from tidings.deployment.ownership import Owner, StorePair, adopt_store, check_owner
from tidings.errors import InvalidRequest, Unavailable
from tidings.maintenance.copy.claim import resumed_or_new_identity
from tidings.maintenance.copy.stores import ReadOnlyStores, WritableStores
from tidings.ports import Trimmed
from tidings.stores.files.blob_files import BlobFiles
from tidings.stores.files.reader import Salvaged
from tidings.stores.folder import (
    BLOBS_FOLDER,
    IDENTITY_FILE,
    JOURNAL_FILE,
    Folder,
    fill_folder,
    finish_folder,
    open_any_folder,
    read_identity,
)
from tidings.stores.folder_lock import InUse, ask_for
from tidings.stores.sqlite.connection import connect_reader, translated
from tidings.stores.sqlite.rows import read_cell, read_entries
from tidings.stores.threads import Threads
from tidings.types import Slot

LOCK_INTERVAL_S = 0.02
"""The interval between attempts to lock the folder. It is shorter than the time a supervisor takes
to restart a broker."""

REQUEST_INTERVAL_S = 1.0
"""The interval between stop requests. A broker that is starting discards earlier requests."""

REPORT_AFTER_S = 5.0
"""The time after which a wait is reported. A broker stops sooner than this, but other programs and
older versions ignore the stop request."""


class FolderView:
    """Read-only access to the stores in a data folder, even while a broker is running."""

    def __init__(self, path: Path) -> None:
        self._folder = path / BLOBS_FOLDER
        self._threads = Threads("folder reader")
        self._connection = connect_reader(path / JOURNAL_FILE)
        self._files = BlobFiles(self._folder, DATA_BLOBS)

    async def close(self) -> None:
        """Close the files."""
        if await self._threads.close():
            self._connection.close()
            self._files.close()

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""
        return await self._query(lambda: read_entries(self._connection, start, count_max))

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        return await self._query(lambda: read_cell(self._connection, name))

    async def _query[T](self, function: Callable[[], T]) -> T:
        def guarded() -> T:
            with translated():
                # One transaction, so that the trim boundary is consistent with the slots.
                self._connection.execute("BEGIN")
                try:
                    return function()
                finally:
                    self._connection.execute("COMMIT")

        return await self._threads.call(guarded)

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        return await self._read_files(lambda: self._get(name))

    async def salvage(self, name: str) -> Salvaged | None:
        """See `SalvageableBlobs`."""
        return await self._read_files(lambda: self._files.salvage(name))

    async def _read_files[T](self, function: Callable[[], T]) -> T:
        try:
            return await self._threads.call(function)
        except OSError as error:
            raise Unavailable(f"cannot read the data folder: {error}") from error

    def _get(self, name: str) -> bytes | None:
        with contextlib.suppress(FileNotFoundError):
            if (data := self._files.get(name)) is not None:
                return data
        # The index of packs is cached, and the broker may have extended or deleted them since.
        self._files.close()
        self._files = BlobFiles(self._folder, DATA_BLOBS)
        return self._files.get(name)


class FolderSource:
    """A data folder as the source of a copy."""

    def __init__(
        self, path: Path, view: FolderView, identity: Identity, report: Callable[[str], None]
    ) -> None:
        self.place = str(path.absolute())
        self.identity = identity
        self.stores = ReadOnlyStores(view, view)
        self._path = path
        self._report = report

    @asynccontextmanager
    async def acquire(self) -> AsyncIterator[WritableStores]:
        """See `Source`. Asks the broker to stop, and waits for the folder's lock."""
        loop = asyncio.get_running_loop()
        started_s = next_request_s = loop.time()
        has_reported = False
        folder: Folder | None = None
        async with contextlib.AsyncExitStack() as stack:
            while folder is None:
                try:
                    folder = await stack.enter_async_context(open_any_folder(self._path, Random()))
                except InUse as error:
                    if loop.time() >= next_request_s:
                        ask_for(self._path)
                        next_request_s = loop.time() + REQUEST_INTERVAL_S
                    if not has_reported and loop.time() > started_s + REPORT_AFTER_S:
                        holder, _, _ = str(error).partition(":")
                        self._report(f"Waiting because {holder}. Stop that process.")
                        has_reported = True
                    await asyncio.sleep(LOCK_INTERVAL_S)
            yield WritableStores(folder.order, self.stores.blobs)


@asynccontextmanager
async def open_folder_source(
    path: Path, rng: Random, report: Callable[[str], None]
) -> AsyncIterator[FolderSource]:
    """Open a data folder as a source. A broker may be running on it.

    Raises:
        InvalidRequest: The path is not a data folder, or is an incomplete copy.
        Corrupt, Unavailable: It cannot be read.
    """
    try:
        cluster_id = read_identity(path).cluster_id
    except (FileNotFoundError, NotADirectoryError) as error:
        if (path / JOURNAL_FILE).exists():
            raise InvalidRequest(
                f"{path} lacks {IDENTITY_FILE}. If `tidings copy` was filling it, it is"
                " incomplete: let that copy finish, or run it again"
            ) from error
        raise InvalidRequest(f"{path} is not the data folder of a broker") from error
    except OSError as error:
        raise Unavailable(f"cannot read the data folder {path}: {error}") from error
    view = FolderView(path)
    try:
        await check_owner(view, view, Owner(cluster_id))
        yield FolderSource(path, view, Identity(cluster_id, rng.randbytes(SECRET_BYTES)), report)
    finally:
        await view.close()


class FolderDestination:
    """A data folder as the destination of a copy."""

    def __init__(self, folder: Folder, identity: Identity) -> None:
        self.identity = identity
        self.place = str(folder.path.absolute())
        self.order, self.blobs = folder.order, folder.blobs
        self._folder = folder

    async def release(self) -> None:
        """See `Destination`."""
        await adopt_store(StorePair(self.order, self.blobs, Owner(self.identity.cluster_id)))
        write = partial(finish_folder, self._folder, self.identity.cluster_id)
        await asyncio.get_running_loop().run_in_executor(None, write)


@asynccontextmanager
async def open_folder_destination(
    path: Path, identity: Identity | None
) -> AsyncIterator[FolderDestination]:
    """Open or create a folder as a destination. By default it gets its own identity.

    Raises:
        InvalidRequest: The path holds other data, or is a file.
        Corrupt, Unavailable: It cannot be used.
    """
    _refuse_file(path)
    async with fill_folder(path) as folder:
        yield FolderDestination(folder, identity or await resumed_or_new_identity(folder.order))


def _refuse_file(path: Path) -> None:
    if path.exists() and not path.is_dir():
        raise InvalidRequest(f"{path} is a file: specify a folder")
