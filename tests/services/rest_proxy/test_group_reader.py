"""The group member behind consumer instances, against a real broker."""

import asyncio
import uuid

import pytest

from tidings.client.cluster import reach
from tidings.client.errors import BrokerRefused
from tidings.client.group_reader import GroupReader
from tidings.testing import broker

pytestmark = pytest.mark.real

PATIENCE_S = 60


def test_assignment_is_asked_for_again_if_its_offsets_could_not_be_read() -> None:
    async def main(host: str, port: int) -> list[bytes | None]:
        cluster = await reach((host, port))
        reader = GroupReader(cluster, "g", uuid.UUID(int=1, version=4), starts_at_end=False)
        with pytest.raises(BrokerRefused):
            await reader.subscribe(["news"])
        async with asyncio.timeout(PATIENCE_S):
            while not reader.positions:
                await reader.beat()
        records = await reader.read(1000)
        await reader.leave()
        reader.close()
        return [record.fields.value for _, record in records]

    with broker() as kafka:
        kafka.create_topic("news")
        kafka.append("news", [b"1"])
        kafka.fail("OffsetFetch", "GROUP_AUTHORIZATION_FAILED")
        host, _, port = kafka.bootstrap_servers.partition(":")
        read = asyncio.run(main(host, int(port)))
        assert read == [b"1"]
