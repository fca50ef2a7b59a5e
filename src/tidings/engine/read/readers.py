"""Chooses the reader that suits a blob store."""

from tidings.engine.journal import Journal
from tidings.engine.read.local.reader import LocalReader
from tidings.engine.read.reader import Reader
from tidings.engine.read.record_bytes import IsIntact
from tidings.engine.read.remote.reader import RemoteReader
from tidings.engine.settings import Settings
from tidings.ports import BlobStore


def new_reader(
    journal: Journal, blobs: BlobStore, settings: Settings, is_intact: IsIntact | None = None
) -> Reader:
    """Return a reader. `is_intact` verifies the batches whose index entries have no checksum."""
    reader_type = RemoteReader if settings.has_remote_blobs else LocalReader
    return reader_type(journal, blobs, settings, is_intact)
