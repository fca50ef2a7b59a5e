"""Small documents that all nodes share, such as users, ACLs and group configs.

The fold keeps them by name and does not decode them. All of them are in memory on every node, and
in every checkpoint.

    F7  an operation saves all of its documents or none; documents saved by different operations
        have different versions.
"""

from collections import Counter

import msgspec

from tidings.core.entry import SaveDocuments
from tidings.core.results import DocumentsSaved, Reason, Refused
from tidings.core.table import Snapshot, Table
from tidings.types import Slot

ABSENT = 0
"""The version of a document that does not exist."""

FIRST_SLOT = Slot(0)

SAVES_MAX = 2**20
"""An upper bound on the save operations in one entry."""

SHARED_BYTES_MAX = 32 * 1024 * 1024
"""The maximum total size of all shared documents, including their names."""


class SharedDocument(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One document."""

    version: int
    """Increases with each change of the document, even across a deletion."""
    content: bytes


class SharedDocuments:
    """All shared documents."""

    def __init__(
        self, by_name: dict[str, SharedDocument] | None = None, next_slot: Slot = FIRST_SLOT
    ) -> None:
        """Initialize with the documents that exist just before `next_slot`."""
        self._table = Table(by_name)
        self.by_name = self._table.rows
        # Not their highest version: a document that was removed may have had a higher one.
        self.version = version = next_slot * SAVES_MAX
        """Changes whenever any document does, so that derived values can be cached until then."""
        # The same for each kind of document. Missing kinds have not changed since `version`.
        self._versions: dict[str, int] = {}
        self._first_version = version
        self._sizes: Counter[str] = Counter()
        for name, document in self.by_name.items():
            self._sizes[_kind(name)] += _size(name, document)

    @property
    def _size_bytes(self) -> int:
        return self._sizes.total()

    def snapshot(self) -> Snapshot[SharedDocument]:
        """Return all documents in chunks, which may be read across an `await`."""
        return self._table.snapshot()

    def size_of(self, kind: str) -> int:
        """Return the total size of the documents of a kind, including their names."""
        return self._sizes.get(kind, 0)

    def version_of(self, kind: str) -> int:
        """Return a version number that changes whenever a document of this kind changes.

        A kind is a name prefix, up to and including the first slash.
        """
        return self._versions.get(kind, self._first_version)

    def save(self, operation: SaveDocuments, slot: Slot) -> DocumentsSaved | Refused:
        """Add, replace and remove documents, provided that all expected versions match."""
        for name, version in operation.versions.items():
            known = self.by_name.get(name)
            if version != (known.version if known else ABSENT):
                return Refused(Reason.CHANGED)
        # The version must be the same on a node that started from a checkpoint.
        version = max((slot + 1) * SAVES_MAX, self.version + 1)
        before = {name: self.by_name.get(name) for name in operation.documents}
        after = {
            name: None if content is None else SharedDocument(version, content)
            for name, content in operation.documents.items()
        }
        growth = sum(map(_size, after, after.values())) - sum(map(_size, before, before.values()))
        if growth > 0 and self._size_bytes + growth > SHARED_BYTES_MAX:
            return Refused(Reason.TOO_MANY_DOCUMENTS)
        for name, document in after.items():
            kind = _kind(name)
            self._sizes[kind] += _size(name, document) - _size(name, before[name])
            if document is None:
                self._table.remove(name)
            else:
                self._table.put(name, document)
            self._versions[kind] = version
        self.version = version
        return DocumentsSaved(version)


def _kind(name: str) -> str:
    return name[: name.find("/") + 1]


def _size(name: str, document: SharedDocument | None) -> int:
    return 0 if document is None else len(name) + len(document.content)
