"""Reads the schema registry's topic as an ordinary Kafka client."""

from kio.schema.errors import ErrorCode

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import consume
from tidings.client.errors import BrokerRefused
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import TOPIC

_NO_SCHEMAS = (ErrorCode.unknown_topic_or_partition, ErrorCode.topic_authorization_failed)
"""No schema was registered, or the user may not read schemas."""


class SchemaTopic:
    """The schemas read from the registry's topic so far."""

    def __init__(self, subject_text: str = "") -> None:
        """With `subject_text`, other subjects than those that contain it may be left out."""
        self.catalog = Catalog()
        self._subject_text = subject_text.encode()
        self._next: dict[int, int] = {}

    async def read_new(self, cluster: Cluster) -> None:
        """Read new committed records of the topic.

        Raises:
            BrokerRefused: The topic exists and is readable, but could not be read to its end.
            Unavailable: A broker did not respond.
        """
        try:
            await self._read_new(cluster)
        except* Exception as failure:  # noqa: BLE001 -- any other error is raised again
            for error in failure.exceptions:
                if not isinstance(error, BrokerRefused) or error.code not in _NO_SCHEMAS:
                    raise error from None

    async def _read_new(self, cluster: Cluster) -> None:
        leaders = await cluster.leaders(TOPIC)
        ends = await admin.offsets(cluster, TOPIC, leaders, admin.LATEST, committed=True)
        if ends == self._next:
            return
        starts = await admin.offsets(cluster, TOPIC, leaders, admin.EARLIEST)
        positions = {
            number: max(start, self._next.get(number, 0)) for number, start in starts.items()
        }
        self._next = positions
        async for record in consume(cluster, TOPIC, leaders, positions, ends, committed=True):
            if self._subject_text in (record.fields.key or b""):
                self.catalog.apply(record.fields.key, record.fields.value)
        self._next = ends
