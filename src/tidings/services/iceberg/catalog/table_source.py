"""The Iceberg tables that a broker's client may query; see `tidings.data.sql.source`.

A program with an embedded log does not import this: it would load the broker.
"""

from tidings.data.sql.source import TableFiles
from tidings.embedded.log_tables import LogTables
from tidings.kafka.broker import Broker
from tidings.kafka.security.rights import READ_TOPIC
from tidings.protocol.security.principal import Client


class ReadableTables:
    """The tables that a client of a broker may read."""

    def __init__(self, broker: Broker, client: Client) -> None:
        self._broker = broker
        self._client = client
        self._tables = LogTables(broker.log, broker.blobs)

    def _may_read(self, topic: str) -> bool:
        return self._broker.authorizer.shows(self._client, READ_TOPIC, topic)

    async def table(self, topic: str) -> TableFiles | None:
        """See `Tables`."""
        if not self._broker.catalog or not self._may_read(topic):
            return None
        await self._broker.catch_up()
        return await self._tables.table(topic)

    async def file(self, topic: str, name: str, position: int) -> bytes | None:
        """See `Tables`."""
        return await self._tables.file(topic, name, position) if self._may_read(topic) else None
