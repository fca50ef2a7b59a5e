"""What the brokers share about the Iceberg tables of topics: a few shared documents.

The fold does not know them. `tidings.services.iceberg` writes them.
"""

from collections.abc import Iterator

import msgspec

from tidings.core.state import State

TABLES = "tables/"
"""How the names of the documents of tables begin; the topic's name follows."""

RESERVED = "table-files/"
"""How the names of documents begin that name files; the topic's id and a random name follow."""


FOLDER = "table/"
"""How the names of the blobs begin that hold the files of tables."""

EXTENSION = ".avro"
"""How the addresses of all these files end.

Iceberg's Java library, as in Spark, recognizes manifests by it. It does not look at the names of
other files, and the names of blobs do not tell them apart.
"""


class TableDocument(msgspec.Struct, frozen=True, array_like=True):
    """A table: the only truth about its newest state and its offsets."""

    topic_id: bytes
    """The topic that it was made of. Another topic may have the name now."""
    metadata: str
    """The file with the newest metadata."""
    offsets: list[int]
    """Of each partition the offset after the last record that the table has, or skipped."""
    records: int = 0
    size_bytes: int = 0
    """Of the files of the newest snapshot."""
    files: int = 0
    missed: int = 0
    """Records that were deleted before the table had them."""
    committed_ms: int = 0
    """When the offsets moved last."""
    data_files: list[str] | None = None
    """Always saved as None. Where it is set, earlier versions run queries on these files."""


class ReservedFiles(msgspec.Struct, frozen=True, array_like=True):
    """Names of files that may exist."""

    reserved_ms: int
    numbers: list[int]
    """The numbers of those that may exist."""
    is_closed: bool = False
    """Whether no commit may add any of them any more."""
    unneeded: list[int] = []
    """Those that no snapshot names."""
    unneeded_ms: int = 0
    """When that was noticed."""


def newest_table(state: State, topic: str) -> TableDocument | None:
    """Return the table of a topic as this node knows it, or None."""
    known = state.topics.get(topic)
    found = state.shared.by_name.get(table_name(topic))
    if known is None or found is None:
        return None
    document = decode_table(found.content)
    return document if document.topic_id == known.topic_id else None


def table_name(topic: str) -> str:
    """Return the name of the document of a topic's table."""
    return f"{TABLES}{topic}"


def reserved_name(topic_id: bytes, origin: str) -> str:
    """Return the name of the document with the files that one writer reserved at once."""
    return f"{RESERVED}{topic_id.hex()}/{origin}"


def file_name(origin: str, number: int) -> str:
    """Return the name of the blob with a file."""
    return f"{FOLDER}{origin}/{number}"


def reserved_files(state: State) -> Iterator[str]:
    """Yield the names of all blobs that may hold files of tables. Many never exist."""
    for name, document in state.shared.by_name.items():
        if name.startswith(RESERVED):
            origin = name.rpartition("/")[2]
            for number in decode_reserved(document.content).numbers:
                yield file_name(origin, number)


def decode_table(content: bytes) -> TableDocument:
    """Return the table that a document describes."""
    return msgspec.msgpack.decode(content, type=TableDocument)


def decode_reserved(content: bytes) -> ReservedFiles:
    """Return the names that a document reserves."""
    return msgspec.msgpack.decode(content, type=ReservedFiles)
