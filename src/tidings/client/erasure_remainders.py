"""What an erasure pass leaves, and what removes it. The guide's table is generated from this."""

from collections.abc import Callable, Iterator, Mapping
from enum import Enum

from tidings.protocol.erasure import ErasureStatus, KeptInTopic, StoreKind

ERASE_AGAIN = "erase again"


class Remainder(Enum):
    """Something that may still hold deleted records. The texts may name a `topic` and a `time`.

    In a remedy, `again` stands for the repetition of the command that has run the pass.
    """

    YOUNG_VALUES = (
        "In {topic}, `min.compaction.lag.ms` keeps replaced values until {time}",
        "{again} after that",
    )
    TOMBSTONES = (
        "In {topic}, `delete.retention.ms` keeps deleted keys until {time}",
        "{again} after that",
    )
    OPEN_TRANSACTION = (
        "In {topic}, an open transaction keeps replaced values or purged records",
        "{again} when it has ended",
    )
    HELD_VALUES = (
        "In {topic}, a table or a share group still needs replaced values",
        "{again} when it catches up",
    )
    OPAQUE_BATCH = (
        "In {topic}, purged records share a batch that cannot be decoded with live ones",
        "purge the rest of that batch, and {again}",
    )
    OLDER_BROKER = (
        "A broker before 0.8.0 leaves purged records that share a batch with a live one",
        "{again} after the upgrade",
    )
    TABLE = (
        "The Iceberg table of {topic} keeps its rows of purged, expired and replaced records",
        "`table.retention` drops old rows, and deleting the topic deletes the table",
    )
    DELETED_TABLES = (
        "The tables of deleted topics still have their files",
        "a broker that writes tables deletes them within about three hours",
    )
    ORPHANS = (
        "Interrupted uploads and copies may have left blobs until {time}",
        "the running brokers delete them",
    )
    POSTGRES = (
        "PostgreSQL keeps deleted rows in its tables, write-ahead log, archives and replicas",
        (
            "`VACUUM FULL tidings.slot, tidings.blob` clears the tables, and blocks the brokers "
            "meanwhile. The log keeps the rows until later writes have replaced all of its files"
        ),
    )
    ETCD = (
        "etcd keeps old revisions in its database and write-ahead log",
        (
            "`etcdctl compact` and then `etcdctl defrag` on each member clear the database. The "
            "log keeps the revisions until later writes have replaced all of its files"
        ),
    )
    BUCKET = (
        "A bucket with versioning, soft delete or replication keeps deleted objects",
        "delete its old versions, or let a lifecycle rule expire them",
    )
    OTHER_TOPICS = (
        "Other topics may have copies, such as dead letters and the changelogs of Kafka Streams",
        "delete those records too",
    )
    BACKUPS = (
        "Earlier backups, and the snapshots and free blocks of a disk, keep what they had",
        "replace the backups and snapshots, and use encrypted disks",
    )

    def __init__(self, what: str, remedy: str) -> None:
        self.what, self.remedy = what, remedy

    def sentence(self, topic: str = "", time: str = "", again: str = ERASE_AGAIN) -> str:
        """Return what stays, and what removes it."""
        text = f"{self.what}; {self.remedy}.".replace("`", "")
        return text.format(topic=topic, time=time, again=again)


_OF_STORE: dict[StoreKind, Remainder] = {
    "postgres": Remainder.POSTGRES,
    "etcd": Remainder.ETCD,
    "bucket": Remainder.BUCKET,
}


def remainders(status: ErasureStatus, time_of: Callable[[int], str]) -> Iterator[str]:
    """Describe what a finished pass has left. `time_of` formats Unix milliseconds."""
    yield from kept_in_topics(status.kept, time_of)
    if not status.covers_cut_batches:
        yield Remainder.OLDER_BROKER.sentence()
    # Whatever an older broker does not report may apply.
    is_unknown = status.store_kinds is None
    for topic in ["any topic"] if is_unknown else sorted(status.tables):
        yield Remainder.TABLE.sentence(topic)
    if status.has_deleted_tables:
        yield Remainder.DELETED_TABLES.sentence()
    if is_unknown or status.orphans_until_ms:
        until = "two hours from now" if is_unknown else time_of(status.orphans_until_ms)
        yield Remainder.ORPHANS.sentence(time=until)
    for kind in _OF_STORE if status.store_kinds is None else status.store_kinds:
        yield _OF_STORE[kind].sentence()
    yield Remainder.OTHER_TOPICS.sentence()
    yield Remainder.BACKUPS.sentence()


def kept_in_topics(
    by_topic: Mapping[str, KeptInTopic], time_of: Callable[[int], str], again: str = ERASE_AGAIN
) -> Iterator[str]:
    """Describe what a pass had to leave in topics. The empty name stands for further topics."""
    for name, kept in sorted(by_topic.items()):
        topic = name or "further topics"
        if kept.values_until_ms:
            yield Remainder.YOUNG_VALUES.sentence(topic, time_of(kept.values_until_ms), again)
        if kept.keys_until_ms:
            yield Remainder.TOMBSTONES.sentence(topic, time_of(kept.keys_until_ms), again)
        if kept.has_open_transaction:
            yield Remainder.OPEN_TRANSACTION.sentence(topic, again=again)
        if kept.has_lagging_table:
            yield Remainder.HELD_VALUES.sentence(topic, again=again)
        if kept.has_opaque_batch:
            yield Remainder.OPAQUE_BATCH.sentence(topic, again=again)
