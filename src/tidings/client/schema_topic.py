"""Reads the schema registry's topic as an ordinary Kafka client."""

from tidings.client import admin
from tidings.client.cluster import Cluster
from tidings.client.consumer import consume
from tidings.client.errors import BrokerRefused
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.topic_records import TOPIC


class SchemaTopic:
    """The schemas read from the registry's topic so far."""

    def __init__(self) -> None:
        self.catalog = Catalog()
        self._next: dict[int, int] = {}

    async def read_new(self, cluster: Cluster) -> None:
        """Read new committed records of the topic.

        Raises:
            Unavailable: A broker did not respond.
        """
        try:
            leaders = await cluster.leaders(TOPIC)
            ends = await admin.offsets(cluster, TOPIC, leaders, admin.LATEST, committed=True)
            starts = self._next or await admin.offsets(cluster, TOPIC, leaders, admin.EARLIEST)
            async for record in consume(cluster, TOPIC, leaders, starts, ends, committed=True):
                self.catalog.apply(record.fields.key, record.fields.value)
            self._next = ends
        except BrokerRefused:
            # There is no such topic, so no schema was registered.
            return
