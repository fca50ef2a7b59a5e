"""A group's page names all its members, and knows what they keep the broker from doing."""

import asyncio
import json
from contextlib import ExitStack, contextmanager

import pytest
from confluent_kafka import Consumer, ShareConsumer

from tests.support.servers.console_setups import new_topic, secured_or_open, visit
from tidings.client import group_details
from tidings.client.cluster import join
from tidings.client.configs import ConfigResourceType, change_configs

pytestmark = [pytest.mark.extended, pytest.mark.real]

NAMES = ["..", "<b>two</b>", "100%"]
TYPES = ["classic", "consumer", "share", "streams"]


@pytest.fixture(scope="module")
def setup():
    with secured_or_open(has_acls=False) as (kafka, console, _):
        yield kafka, console


async def join_streams_group(kafka, group, topic, member_id):
    host, port = kafka.bootstrap_servers.split(":")
    lists = ("state_changelog_topics", "repartition_source_topics", "copartition_groups")
    subtopology = {"subtopology_id": "0", "source_topics": [topic], **dict.fromkeys(lists, ())}
    configs = {"streams.initial.rebalance.delay.ms": "0", "streams.session.timeout.ms": "60000"}
    async with join((host, int(port))) as cluster:
        await change_configs(cluster, ConfigResourceType.GROUP, group, configs)
        response = await cluster.first.ask(
            "streams_group_heartbeat",
            group_id=group,
            member_id=member_id,
            member_epoch=0,
            endpoint_information_epoch=-1,
            rebalance_timeout=60_000,
            topology={"epoch": 0, "subtopologies": [subtopology]},
            **dict.fromkeys(("active_tasks", "standby_tasks", "warmup_tasks"), ()),
        )
    assert response.error_code == 0


@contextmanager
def members(setup, kind, group, topic, names):
    """Run members until the block ends. It begins when all have joined and one has a partition."""
    kafka, console = setup
    settings = {"bootstrap.servers": kafka.bootstrap_servers, "group.id": group}
    with ExitStack() as stack:
        consumers = []
        for name in names:
            if kind == "streams":
                asyncio.run(join_streams_group(kafka, group, topic, name))
                continue
            own = settings | {"client.id": name}
            is_share = kind == "share"
            consumer = ShareConsumer(own) if is_share else Consumer(own | {"group.protocol": kind})
            stack.callback(consumer.close)
            consumer.subscribe([topic])
            consumers.append(consumer)

        def is_ready():
            for consumer in consumers:
                consumer.poll(0.2)
            found = json.loads(console.request("/api/group", {"id": group})[1])
            reading = [bool(member["partitions"]) for member in found.get("members", ())]
            is_settled = kind == "streams" or found.get("state") == "Stable"
            return len(reading) == len(names) and any(reading) and is_settled

        assert any(is_ready() for _ in range(300))
        yield


@pytest.mark.parametrize("kind", TYPES)
def test_every_member_is_named_although_there_is_one_partition(browser, setup, kind):
    kafka, console = setup
    group = topic = new_topic(kafka)
    with members(setup, kind, group, topic, NAMES):
        page = visit(browser, console, f"/groups/{group}")
        page.wait_for_text("3 members")
        cells = "(row) => [...row.cells].map((cell) => cell.innerText)"
        rows = browser.run(f"[...document.querySelectorAll('.members tbody tr')].map({cells})")
        readers = browser.run("document.querySelector('tbody td:last-child').innerText")
    names = [row[1] if kind == "streams" else row[0].removesuffix(" at 127.0.0.1") for row in rows]
    assert sorted(names) == sorted(NAMES)
    reading = 3 if kind == "share" else 1
    assert sorted(row[2] for row in rows) == ["none"] * (3 - reading) + [f"{topic}: 0"] * reading
    assert readers.count(" at 127.0.0.1") == reading


@pytest.mark.parametrize("kind", TYPES)
def test_deleting_the_offsets_that_members_read_is_refused_at_once(browser, setup, kind):
    kafka, console = setup
    group = topic = new_topic(kafka)
    with members(setup, kind, group, topic, ["reader"]):
        page = visit(browser, console, f"/groups/{group}")
        page.click("Delete offsets…")
        preview = page.wait_for("document.querySelector('.plan').innerText")
    assert "cannot be changed while it is active" in preview


@pytest.mark.parametrize("kind", ["classic", "consumer"])
def test_offsets_that_no_member_reads_can_be_deleted(setup, kind):
    kafka, console = setup
    group = former = new_topic(kafka)
    console.send("POST", "group", {"to": "start", "topic": former}, id=group)
    with members(setup, kind, group, new_topic(kafka), ["reader"]):
        done = console.send("DELETE", "group", {"topic": former}, id=group)["done"]
    assert (done, kafka.committed(group, former)) == (f"Deleted the offsets in {former}.", {})


@pytest.mark.parametrize("kind", ["share", "streams"])
def test_members_are_found_if_only_the_api_of_their_type_describes_them(setup, monkeypatch, kind):
    """Kafka's DescribeGroups knows neither type."""
    kafka = setup[0]
    group = topic = new_topic(kafka)

    async def not_found(_cluster, name):
        raise group_details._missing(name)

    async def describe():
        host, port = kafka.bootstrap_servers.split(":")
        async with join((host, int(port))) as cluster:
            return await group_details.group_details(cluster, group)

    monkeypatch.setattr(group_details, "group_description", not_found)
    with members(setup, kind, group, topic, ["reader"]):
        details = asyncio.run(describe())
    assert [member.partitions for member in details.members] == [[(topic, 0)]]
    assert details.is_share == (kind == "share")
