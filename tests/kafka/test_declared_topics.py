"""Creation of declared topics at startup."""

from tests.support.kafka.single_broker import single_broker
from tests.support.virtual_time import on_virtual_time
from tidings.kafka.declared_topics import create_declared_topics
from tidings.kafka.settings import DeclaredTopic


@on_virtual_time
async def test_missing_topics_are_created_and_conflicts_are_logged(caplog):
    declared = (
        DeclaredTopic("same", 2, 1, ()),
        DeclaredTopic("smaller", 3, 1, ()),
        DeclaredTopic("uncompacted", 2, 1, (("cleanup.policy", "compact"),)),
        DeclaredTopic("a_b", 1, 1, ()),
        DeclaredTopic("new", None, 1, ()),
    )
    existing = dict.fromkeys(["same", "smaller", "uncompacted", "a.b"], 2)
    async with single_broker(declared_topics=declared, num_partitions=4) as broker:
        for name, count in existing.items():
            await broker.log.create_topic(name, count)
        await create_declared_topics(broker)
        topics = broker.log.state.topics
    assert {name: topics[name].partition_count for name in topics} == existing | {"new": 4}
    warnings = [record for record in caplog.records if record.levelname != "INFO"]
    assert [record.args[0] for record in warnings] == ["smaller", "uncompacted", "topic a_b"]
