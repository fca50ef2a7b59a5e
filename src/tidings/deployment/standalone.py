"""Storage for a single-node log, which has no peers and is the only writer to its stores."""

import base64
import logging
import random
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path
from typing import Protocol

import msgspec

from tidings.deployment.ownership import Owner, StorePair, claim_store
from tidings.engine.settings import KIB, MIB, Settings
from tidings.errors import Unavailable
from tidings.ports import BlobStore, OrderStore, Peers
from tidings.stores.folder import Folder, open_folder
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore

logger = logging.getLogger(__name__)

ENGINE = Settings(
    linger_s=0,
    index_entries_max=50_000,
    submission_blob_bytes_max=8 * 1024 * 1024,
    read_ahead_share=0.75,
)
"""Engine settings for local stores. There is no linger, because operations accumulate while the
previous publish syncs the disk. The largest blob takes tens of milliseconds to write.
"""

FOLDER_ENGINE = replace(
    ENGINE,
    spill_bytes_max=ENGINE.submission_blob_bytes_max,
    spill_batch_bytes_min=4 * KIB,
    rewrite_small_blob_bytes=MIB,
    rewrite_copied_bytes_max=16 * MIB,
)
"""Engine settings for a broker on a data folder, where a record in an entry is written three times.

A rewrite copies small blobs, because a pack keeps the headers of its deleted blobs until all are
deleted. See docs/decisions/0010.
"""


class Storage(Protocol):
    """The stores of a broker."""

    @property
    def order(self) -> OrderStore:
        """The order store; only this broker writes to it."""

    @property
    def blobs(self) -> BlobStore:
        """The blob store."""

    @property
    def cluster_id(self) -> str:
        """The cluster's unique 22-character id."""


class Stores(msgspec.Struct, frozen=True):
    """A `Storage` that wraps an existing order store and blob store."""

    order: OrderStore
    blobs: BlobStore
    cluster_id: str


class NoPeers:
    """The `Peers` implementation for a single node."""

    def __init__(self, node_id: str) -> None:
        self.node_id = node_id
        self.node_ids = [node_id]

    def send(self, node_id: str, message: bytes) -> None:
        """See `Peers`. The message is discarded."""


_alone: type[Peers] = NoPeers


def new_memory(cluster_id: str | None = None) -> Stores:
    """Return empty in-memory storage, with a new cluster id unless one is given."""
    if cluster_id is None:
        cluster_id = base64.urlsafe_b64encode(random.Random().randbytes(16)).decode().rstrip("=")
    return Stores(MemoryOrderStore(is_exclusive=True), MemoryBlobStore(), cluster_id)


@asynccontextmanager
async def in_memory() -> AsyncIterator[Stores]:
    """Provide in-memory storage; the counterpart of `in_folder`."""
    yield new_memory()


@asynccontextmanager
async def in_folder(path: Path, *, owns_process: bool = False) -> AsyncIterator[Folder]:
    """Open or create a data folder, and check that its journal and its blobs belong together.

    Raises:
        WrongBlobStore: They are from different folders.
        Unavailable, AccessDenied, InvalidRequest, Corrupt: See `open_folder`.
    """
    async with open_folder(path, random.Random(), owns_process=owns_process) as folder:
        # The engine verifies every range, and a second checksum would slow consumers down.
        folder.blobs.verifies_ranges = False
        try:
            await claim_store(StorePair(folder.order, folder.blobs, Owner(folder.cluster_id)))
        except Unavailable as error:
            # A folder on a full disk must open, so that records can be deleted.
            logger.warning("could not record the owner of the blobs yet: %s", error)
        yield folder
