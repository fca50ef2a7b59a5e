"""The status of a topic's table, for the console."""

import msgspec

from tidings.core.table_documents import newest_table
from tidings.kafka.broker import Broker
from tidings.kafka.security.rights import READ_TOPIC
from tidings.protocol.security.principal import Client
from tidings.services.iceberg.lag import behind


class TableStatus(msgspec.Struct):
    """The status of a table, which may not exist yet."""

    is_enabled: bool
    """Whether new records are written to the table."""
    catalog: str
    """The URL of this broker's catalog."""
    is_there: bool = False
    records: int = 0
    size_bytes: int = 0
    files: int = 0
    behind: int = 0
    """The number of committed records that are not yet in the table."""
    missed: int = 0
    """The number of records that were deleted before they reached the table."""
    committed_ms: int = 0
    """The time of the last commit."""
    raw_rows: int | None = None
    """The number of rows that did not convert exactly, if it is known."""
    is_held: bool = False
    """Whether new records wait for a field to widen."""


def table_status(broker: Broker, client: Client, topic: str) -> TableStatus | None:
    """Return a topic's table status, or None if the client may not see it.

    Also returns None if this broker has no catalog.
    """
    state = broker.log.state
    topic_state = state.topics.get(topic)
    if (
        topic_state is None
        or not broker.catalog
        or not broker.authorizer.allows_silently(client, READ_TOPIC, topic)
    ):
        return None
    status = TableStatus(broker.log.config_of(topic_state).table_enable, broker.catalog)
    table = newest_table(state, topic)
    if table is None:
        return status
    return msgspec.structs.replace(
        status,
        is_there=True,
        records=table.records,
        size_bytes=table.size_bytes,
        files=table.files,
        behind=behind(state, topic, table),
        missed=table.missed,
        committed_ms=table.committed_ms,
        raw_rows=table.raw_rows,
        is_held=bool(table.held_ms),
    )
