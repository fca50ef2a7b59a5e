"""The data folder of one broker as an end of a copy."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from functools import partial
from pathlib import Path
from random import Random
from typing import TypeVar

from tidings.core.blob_numbers import DATA_BLOBS
from tidings.errors import InvalidRequest, Unavailable
from tidings.maintenance.copy.stores import Held, View
from tidings.ports import Trimmed
from tidings.storage.identity import SECRET_BYTES, Identity
from tidings.stores.files.blob_files import BlobFiles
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

T = TypeVar("T")

LOOK_S = 0.02
"""How often to try the lock of a folder. A broker that its supervisor starts again takes longer."""

ASK_S = 1.0
"""How often to ask the broker for the folder, which forgets it when it starts."""

SAY_AFTER_S = 5.0
"""A broker stops within this time. Other programs, and older versions, do not hear."""


class FolderView:
    """Reads the stores in a data folder, also while a broker works there. Changes nothing."""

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

    async def _query(self, function: Callable[[], T]) -> T:
        def guarded() -> T:
            with translated():
                # One transaction, so that the boundary and the slots belong together.
                self._connection.execute("BEGIN")
                try:
                    return function()
                finally:
                    self._connection.execute("COMMIT")

        return await self._threads.call(guarded)

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""
        try:
            return await self._threads.call(lambda: self._get(name))
        except OSError as error:
            raise Unavailable(f"the folder cannot be read: {error}") from error

    def _get(self, name: str) -> bytes | None:
        data = self._files.get(name)
        if data is None:
            # What was found in packs is kept in memory, and the broker has added to them since.
            self._files.close()
            self._files = BlobFiles(self._folder, DATA_BLOBS)
            data = self._files.get(name)
        return data


class FolderSource:
    """A data folder whose data is copied."""

    def __init__(
        self, path: Path, view: FolderView, identity: Identity, report: Callable[[str], None]
    ) -> None:
        self.place = str(path.absolute())
        self.identity = identity
        self.view = View(view, view)
        self._path = path
        self._report = report

    @asynccontextmanager
    async def hold(self) -> AsyncIterator[Held]:
        """See `Source`. The broker stops when it sees that the folder is wanted."""
        loop = asyncio.get_running_loop()
        started = ask_at = loop.time()
        has_said = False
        folder: Folder | None = None
        async with contextlib.AsyncExitStack() as stack:
            while folder is None:
                try:
                    folder = await stack.enter_async_context(open_any_folder(self._path, Random()))
                except InUse as error:
                    if loop.time() >= ask_at:
                        ask_for(self._path)
                        ask_at = loop.time() + ASK_S
                    if not has_said and loop.time() > started + SAY_AFTER_S:
                        holder, _, _ = str(error).partition(":")
                        self._report(f"Waiting, because {holder}. Stop that one.")
                        has_said = True
                    await asyncio.sleep(LOOK_S)
            yield Held(folder.order, folder.blobs)


@asynccontextmanager
async def open_folder_source(
    path: Path, rng: Random, report: Callable[[str], None]
) -> AsyncIterator[FolderSource]:
    """Open a data folder to copy it; a broker may work there.

    Raises:
        InvalidRequest: It is none, or has only a part of the data of another one.
        Corrupt, Unavailable: It cannot be read.
    """
    try:
        cluster_id = read_identity(path).cluster_id
    except (FileNotFoundError, NotADirectoryError) as error:
        if (path / JOURNAL_FILE).exists():
            raise InvalidRequest(
                f"{path} lacks {IDENTITY_FILE}. If `tidings copy` was filling it, it has only a"
                " part of the data: let that finish, or start it again"
            ) from error
        raise InvalidRequest(f"{path} is not the data folder of a broker") from error
    except OSError as error:
        raise Unavailable(f"the data folder {path} cannot be read: {error}") from error
    view = FolderView(path)
    try:
        yield FolderSource(path, view, Identity(cluster_id, rng.randbytes(SECRET_BYTES)), report)
    finally:
        await view.close()


class FolderDestination:
    """A data folder that is filled."""

    def __init__(self, folder: Folder) -> None:
        self.place = str(folder.path.absolute())
        self.order, self.blobs = folder.order, folder.blobs
        self._folder = folder

    async def release(self) -> None:
        """See `Destination`."""
        write = partial(finish_folder, self._folder)
        await asyncio.get_running_loop().run_in_executor(None, write)


@asynccontextmanager
async def open_folder_destination(
    path: Path, identity: Identity
) -> AsyncIterator[FolderDestination]:
    """Open or create a folder to fill it.

    Raises:
        InvalidRequest: It has something else, or is a file.
        Corrupt, Unavailable: It cannot be used.
    """
    _refuse_file(path)
    async with fill_folder(path, identity.cluster_id) as folder:
        yield FolderDestination(folder)


def _refuse_file(path: Path) -> None:
    if path.exists() and not path.is_dir():
        raise InvalidRequest(f"{path} is a file: name a folder")
