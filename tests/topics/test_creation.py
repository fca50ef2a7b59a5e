"""Every way to create a topic has the same rules for its name."""

import pytest
from kio.schema.errors import ErrorCode

from tests.support.kafka.broker_in_memory import call
from tests.support.kafka.single_broker import working_broker
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.standalone import new_memory
from tidings.topics.creation import create_topic
from tidings.topics.names import InvalidTopicName


async def by_metadata(broker, name):
    await call(broker, "metadata", 12, topics=[{"name": name}])


async def by_create_topics(broker, name):
    topic = {"name": name, "num_partitions": 1, "replication_factor": 1}
    await call(broker, "create_topics", 7, topics=[topic | {"assignments": [], "configs": []}])


@pytest.mark.parametrize("create", [by_metadata, by_create_topics])
@on_virtual_time
async def test_name_is_refused_only_while_a_similar_topic_exists(create):
    async with working_broker(new_memory()) as broker:
        for name in ("shop.orders", "shop_orders", "__cluster_metadata", "a b"):
            await create(broker, name)
        assert list(broker.log.state.topics) == ["shop.orders"]
        await broker.log.delete_topic("shop.orders")
        await create(broker, "shop_orders")
        assert list(broker.log.state.topics) == ["shop_orders"]


@on_virtual_time
async def test_refused_automatic_creation_is_a_missing_topic_and_one_warning(caplog):
    async with working_broker(new_memory()) as broker:
        await by_metadata(broker, "shop.orders")
        for _ in range(3):
            response = await call(broker, "metadata", 12, topics=[{"name": "shop_orders"}])
            assert response.topics[0].error_code == ErrorCode.unknown_topic_or_partition
    assert caplog.text.count("shop_orders and shop.orders differ only in") == 1


@on_virtual_time
async def test_similar_topics_that_exist_already_keep_working_after_a_restart():
    stores = new_memory()
    async with working_broker(stores) as broker:
        for name in ("a.b.c", "a_b_c"):
            await broker.log.create_topic(name)
    async with working_broker(stores) as broker:
        assert not await create_topic(broker.log, "a_b_c", 1, {})
        await broker.log.delete_topic("a_b_c")
        with pytest.raises(InvalidTopicName, match=r"a_b\.c and a\.b\.c differ"):
            await create_topic(broker.log, "a_b.c", 1, {})
