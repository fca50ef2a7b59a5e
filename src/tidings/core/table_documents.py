"""The shared documents in which brokers keep the state of Iceberg tables.

They are opaque to the fold. `tidings.services.iceberg` writes them.
"""

from collections.abc import Iterator

import msgspec

from tidings.core.extents import compacted_part
from tidings.core.state import State
from tidings.crc import crc32c
from tidings.errors import Corrupt
from tidings.types import TopicPartition

TABLES = "tables/"
"""The name prefix of table documents. The topic name follows it."""

RESERVED = "table-files/"
"""The name prefix of file reservations. The topic id and a random name follow it."""


FOLDER = "table/"
"""The name prefix of the blobs that hold table files."""

EXTENSION = ".avro"
"""The file extension used in the locations of all table files.

Iceberg's Java library, which Spark uses, recognizes manifests by this extension and ignores the
extensions of other files. Blob names do not distinguish manifests from other files.
"""


class TableDocument(msgspec.Struct, frozen=True, array_like=True):
    """The authoritative record of a table's latest state and offsets."""

    topic_id: bytes
    """The id of the source topic. Its name may belong to another topic by now."""
    metadata: str
    """The latest metadata file."""
    offsets: list[int]
    """By partition: the offset after the last record that the table contains or skipped."""
    records: int = 0
    size_bytes: int = 0
    """The total size of the latest snapshot's files."""
    files: int = 0
    missed: int = 0
    """The number of records that were deleted before they reached the table."""
    committed_ms: int = 0
    """When the offsets last advanced."""
    data_files: list[str] | None = None
    """Files of the table, in a document of an early version. Each commit saves None."""
    raw_rows: int | None = None
    """The rows that did not convert exactly; None if version 0.6.0 saved the document last."""
    is_repaired: bool = False
    """Whether no number is in `raw` only because an earlier version did not widen its field."""
    held_ms: int = 0
    """When a broker began to widen the table, if other brokers should leave the table to it."""


class ReservedFiles(msgspec.Struct, frozen=True, array_like=True):
    """A reservation of file names."""

    reserved_ms: int
    numbers: list[int]
    """The numbers of the files that may exist."""
    is_closed: bool = False
    """Whether commits may no longer add these files."""
    unneeded: list[int] = []
    """The numbers of the files that no snapshot refers to."""
    unneeded_ms: int = 0
    """When `unneeded` was determined."""
    checksums: dict[int, int] = {}
    """The CRC-32C of each file that was stored before a commit, by number."""
    metadata_files: list[int] = []
    """The numbers of the metadata files, which their writer deletes once they are superseded."""


def newest_table(state: State, topic: str) -> TableDocument | None:
    """Return a topic's latest table known to this node, or None."""
    topic_state = state.topics.get(topic)
    shared_document = state.shared.by_name.get(table_name(topic))
    if topic_state is None or shared_document is None:
        return None
    document = decode_table(shared_document.content)
    return document if document.topic_id == topic_state.topic_id else None


def table_name(topic: str) -> str:
    """Return the document name for a topic's table."""
    return f"{TABLES}{topic}"


def reserved_name(topic_id: bytes, origin: str) -> str:
    """Return the document name of one reservation."""
    return f"{RESERVED}{topic_id.hex()}/{origin}"


def file_name(origin: str, number: int) -> str:
    """Return the blob name of a file."""
    return f"{FOLDER}{origin}/{number}"


def keeps_lost_rows(state: State, topic: str) -> bool:
    """Whether a topic's table may have rows whose records were deleted or compacted."""
    table = newest_table(state, topic)
    if table is None or not table.records:
        return False
    names = (TopicPartition(topic, index) for index, offset in enumerate(table.offsets) if offset)
    partitions = filter(None, map(state.partitions.get, names))
    return any(part.log_start_offset or compacted_part(part.extents) for part in partitions)


def _reservations(state: State) -> Iterator[tuple[str | None, str, bytes]]:
    """Yield the topic, origin and document of each reservation. A deleted topic is None."""
    for name, document in state.shared.by_name.items():
        if name.startswith(RESERVED):
            topic_id, _, origin = name.removeprefix(RESERVED).partition("/")
            yield state.topic_ids.get(bytes.fromhex(topic_id)), origin, document.content


def has_files_of_deleted_topics(state: State) -> bool:
    """Whether the table of a deleted topic may still have files."""
    return any(topic is None for topic, _, _ in _reservations(state))


def reserved_files(state: State) -> Iterator[str]:
    """Yield the names of all blobs that may hold table files. Many of them never exist."""
    for _, origin, content in _reservations(state):
        yield from (file_name(origin, number) for number in decode_reserved(content).numbers)


def needed_files(state: State) -> Iterator[str]:
    """Like `reserved_files`, but without the files that only wait for their deletion."""
    for topic, origin, content in _reservations(state):
        if topic is not None:
            files = decode_reserved(content)
            yield from (file_name(origin, n) for n in files.numbers if n not in files.unneeded)


def committed_files(state: State) -> Iterator[tuple[str, str]]:
    """Yield the name and topic of each table file that must exist.

    Of the commits of earlier versions, only the newest metadata file is known.
    """
    for topic in state.topics:
        if table := newest_table(state, topic):
            yield from ((name, topic) for name in (table.metadata, *(table.data_files or ())))
    for owner, origin, content in _reservations(state):
        if owner:
            files = decode_reserved(content)
            for number in files.numbers:
                may_be_deleted = number in files.unneeded or number in files.metadata_files
                if number in files.checksums and not may_be_deleted:
                    yield file_name(origin, number), owner


def split_file_name(name: str) -> tuple[str, int]:
    """Return the origin and the number in the blob name of a file."""
    origin, _, number = name.removeprefix(FOLDER).partition("/")
    return origin, int(number)


def verify_file(state: State, name: str, data: bytes) -> None:
    """Compare a table file with the checksum that its commit recorded, if there is one.

    Raises:
        Corrupt: They differ.
    """
    origin, number = split_file_name(name)
    for topic_id in state.topic_ids:
        if document := state.shared.by_name.get(reserved_name(topic_id, origin)):
            checksum = decode_reserved(document.content).checksums.get(number)
            if checksum is not None and checksum != crc32c(data):
                raise Corrupt(f"blob {name} is damaged: it fails its checksum")
            return


def decode_table(content: bytes) -> TableDocument:
    """Decode a table document."""
    return msgspec.msgpack.decode(content, type=TableDocument)


def decode_reserved(content: bytes) -> ReservedFiles:
    """Decode a reservation document."""
    return msgspec.msgpack.decode(content, type=ReservedFiles)
