"""Cluster membership: node ids, discovery, failure detection and graceful shutdown."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from random import Random

import msgspec
import pytest

from tests.support.stores.scripted import ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings import __version__
from tidings.core.levels import BASE_LEVEL
from tidings.deployment.identity import read_or_make_identity
from tidings.deployment.registrations import CELL, RELEASE, Registration, decode_brokers
from tidings.errors import Fenced, InvalidRequest
from tidings.kafka.cluster.node_ids import register
from tidings.kafka.cluster.presence import Presence
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.kafka.known_brokers import KnownBroker, Listener
from tidings.testing.loop import run

SETTINGS = PresenceSettings()
LISTENER = Listener("elsewhere", 1)
KEYS = [f"thing {number}" for number in range(100)]


def new_registration(port: int, incarnation: str = "") -> Registration:
    """Return a registration without a node id."""
    return Registration(0, incarnation or f"life {port}", "host", port, "host", 9, None, 0)


async def register_broker(
    store: ScriptedOrder, own: Registration, node_id: int | None = None
) -> Registration:
    return await register(store, own, node_id=node_id, settings=SETTINGS)


class Broker:
    """A registered broker whose heartbeats can be stopped."""

    def __init__(self, store: ScriptedOrder, own: Registration, links: Sequence[int]) -> None:
        self.store = store
        self.links = list(links)
        self.presence = Presence(
            store,
            own,
            settings=SETTINGS,
            is_linked=lambda node_id: node_id in self.links,
        )
        self.task: asyncio.Task[None]
        self.changes = 0
        self.presence.observers.append(self._count_change)

    def _count_change(self) -> None:
        self.changes += 1

    @property
    def live_ids(self) -> list[int]:
        return list(self.presence.node_ids)


@asynccontextmanager
async def cluster(
    store: ScriptedOrder, count: int, *, linked: bool = False
) -> AsyncIterator[list[Broker]]:
    """Run `count` brokers with node ids starting at 1."""
    links = range(1, count + 1) if linked else ()
    async with asyncio.TaskGroup() as tasks:
        brokers = []
        for port in range(1, count + 1):
            broker = Broker(store, await register_broker(store, new_registration(port)), links)
            broker.task = tasks.create_task(broker.presence.serve())
            brokers.append(broker)
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        yield brokers
        for broker in brokers:
            broker.task.cancel()


# Node ids ---------------------------------------------------------------------------------------


@on_virtual_time
async def test_broker_without_a_node_id_gets_the_lowest_free_id() -> None:
    store = ScriptedOrder()
    assert [
        (await register_broker(store, new_registration(port))).node_id for port in (1, 2, 3)
    ] == [1, 2, 3]


@on_virtual_time
async def test_restarted_broker_keeps_its_node_id_at_the_same_address() -> None:
    store = ScriptedOrder()
    for port in (1, 2, 3):
        await register_broker(store, new_registration(port))
    assert (await register_broker(store, new_registration(2, "next life"))).node_id == 2
    cell = decode_brokers(await store.read_cell(CELL))
    assert [(registration.node_id, registration.incarnation) for registration in cell] == [
        (1, "life 1"),
        (2, "next life"),
        (3, "life 3"),
    ]


@on_virtual_time
async def test_concurrently_starting_brokers_get_different_node_ids() -> None:
    store = ScriptedOrder()
    async with asyncio.TaskGroup() as tasks:
        registering = [
            tasks.create_task(register_broker(store, new_registration(port))) for port in range(10)
        ]
    assert sorted(task.result().node_id for task in registering) == list(range(1, 11))


@on_virtual_time
async def test_node_id_of_a_live_broker_is_rejected() -> None:
    store = ScriptedOrder()
    async with cluster(store, 1):
        with pytest.raises(InvalidRequest, match="--node-id"):
            await register_broker(store, new_registration(7), node_id=1)


@on_virtual_time
async def test_node_id_of_a_dead_broker_can_be_reused() -> None:
    store = ScriptedOrder()
    await register_broker(store, new_registration(1), node_id=5)
    assert (await register_broker(store, new_registration(2), node_id=5)).node_id == 5
    assert asyncio.get_running_loop().time() >= SETTINGS.session_s


@on_virtual_time
async def test_node_id_is_reused_after_one_session_although_other_brokers_change_the_cell() -> None:
    store, loop = ScriptedOrder(), asyncio.get_running_loop()
    async with cluster(store, 3) as (_, killed, _):
        killed.task.cancel()
        start_s = loop.time()
        assert (await register_broker(store, new_registration(7), node_id=2)).node_id == 2
        assert SETTINGS.session_s < loop.time() - start_s <= SETTINGS.session_s + 1


@on_virtual_time
async def test_only_one_of_two_brokers_gets_the_node_id_of_a_dead_one() -> None:
    store, outcomes = ScriptedOrder(), []
    await register_broker(store, new_registration(1), node_id=5)

    async def start(port: int) -> None:
        try:
            outcomes.append((await register_broker(store, new_registration(port), 5)).node_id)
        except InvalidRequest:
            outcomes.append("refused")

    async with asyncio.TaskGroup() as tasks:
        for port in (2, 3):
            tasks.create_task(start(port))
    assert outcomes == [5, "refused"]


@on_virtual_time
async def test_node_id_can_be_reused_despite_a_late_heartbeat() -> None:
    store = ScriptedOrder()
    killed = Broker(store, await register_broker(store, new_registration(1), node_id=5), ())
    async with asyncio.TaskGroup() as tasks:
        registering = tasks.create_task(register_broker(store, new_registration(2), node_id=5))
        await asyncio.sleep(SETTINGS.beat_interval_s / 2)
        await killed.presence._beat()
    assert registering.result().node_id == 5


@on_virtual_time
async def test_registration_with_a_lost_response_is_stored_once() -> None:
    store = ScriptedOrder()
    store.lost_responses = 1
    assert (await register_broker(store, new_registration(1))).node_id == 1
    assert len(decode_brokers(await store.read_cell(CELL))) == 1


@on_virtual_time
async def test_broker_is_fenced_when_its_node_id_is_taken() -> None:
    store = ScriptedOrder()
    broker = Broker(store, await register_broker(store, new_registration(1)), ())
    await register_broker(store, new_registration(2), node_id=1)
    with pytest.raises(Fenced, match="node id 1"):
        await broker.presence.serve()


@on_virtual_time
async def test_broker_is_fenced_when_its_address_is_taken() -> None:
    store = ScriptedOrder()
    broker = Broker(store, await register_broker(store, new_registration(1)), ())
    await register_broker(store, new_registration(1, "another"))
    with pytest.raises(Fenced, match="a different address"):
        await broker.presence.serve()


# Discovery --------------------------------------------------------------------------------------


@on_virtual_time
async def test_brokers_discover_each_other_and_agree_on_leaders() -> None:
    async with cluster(ScriptedOrder(), 3) as brokers:
        assert [broker.live_ids for broker in brokers] == [[1, 2, 3]] * 3
        preferred = [[broker.presence.preferred(key) for key in KEYS] for broker in brokers]
        assert preferred[0] == preferred[1] == preferred[2]
        assert sorted(dict.fromkeys(preferred[0])) == [1, 2, 3]
        assert brokers[0].presence.live(LISTENER)[1] == KnownBroker(2, "host", 2, None)


@on_virtual_time
async def test_listener_lists_only_brokers_configured_with_it() -> None:
    store = ScriptedOrder()
    outside = Listener("out", 7, "outside")
    async with cluster(store, 2) as (first, _), asyncio.TaskGroup() as tasks:
        with_two_listeners = msgspec.structs.replace(new_registration(9), listeners=(outside,))
        third = Broker(store, await register_broker(store, with_two_listeners), ())
        third.task = tasks.create_task(third.presence.serve())
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        requested = Listener("elsewhere", 1, "outside")
        for presence in (first.presence, third.presence):
            assert presence.live(requested) == [KnownBroker(3, "out", 7, None)]
            assert presence.live(LISTENER)[2] == KnownBroker(3, "host", 9, None)
            assert {presence.preferred(key, requested) for key in KEYS} == {3}
            assert {presence.preferred(key, LISTENER) for key in KEYS} == {1, 2, 3}
            assert presence.live(Listener("x", 1, "nowhere")) == []
            assert presence.preferred("x", Listener("x", 1, "nowhere")) == presence.own.node_id
        third.task.cancel()


@on_virtual_time
async def test_broker_is_not_listed_before_it_serves() -> None:
    store = ScriptedOrder()
    async with cluster(store, 2) as brokers:
        late = Broker(store, await register_broker(store, new_registration(9)), ())
        await late.presence.discover()
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        assert [broker.live_ids for broker in (*brokers, late)] == [[1, 2]] * 3


@on_virtual_time
async def test_broker_knows_the_oldest_registered_release() -> None:
    store = ScriptedOrder()
    own = msgspec.structs.replace(new_registration(9), release=RELEASE)
    async with cluster(store, 1) as (old,), asyncio.TaskGroup() as tasks:
        new = Broker(store, await register_broker(store, own), ())
        serving = tasks.create_task(new.presence.serve())
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        assert old.presence.oldest_release == new.presence.oldest_release == (0, 6)
        old.task.cancel()
        await asyncio.sleep(2 * SETTINGS.forget_s)
        assert new.presence.oldest_release == RELEASE
        serving.cancel()
    assert __version__.startswith("{}.{}.".format(*RELEASE))


@on_virtual_time
async def test_single_broker_lists_itself() -> None:
    store = ScriptedOrder()
    broker = Broker(store, await register_broker(store, new_registration(1)), ())
    await broker.presence.look()
    assert broker.live_ids == [1]
    assert broker.presence.preferred("thing") == 1


@pytest.mark.parametrize(
    ("linked", "timeout_s"), [(False, SETTINGS.unlinked_session_s), (True, SETTINGS.session_s)]
)
@on_virtual_time
async def test_dead_broker_is_dropped_after_the_session_timeout(
    *, linked: bool, timeout_s: float
) -> None:
    async with cluster(ScriptedOrder(), 3, linked=linked) as (first, second, third):
        second.task.cancel()
        await asyncio.sleep(timeout_s - SETTINGS.beat_interval_s)
        assert first.live_ids == third.live_ids == [1, 2, 3]
        before = first.changes
        await asyncio.sleep(3 * SETTINGS.beat_interval_s)
        assert first.live_ids == third.live_ids == [1, 3]
        assert first.changes == before + 1
        assert first.presence.preferred("thing") in (1, 3)


@on_virtual_time
async def test_exited_broker_is_dropped_immediately() -> None:
    async with cluster(ScriptedOrder(), 3, linked=True) as (first, second, third):
        # Broker 2 writes one more heartbeat after the others' last read, and is then killed.
        second.task.cancel()
        await second.presence._beat()
        before = first.changes
        first.presence.note_ended(2)
        assert first.live_ids == [1, 3]
        assert third.live_ids == [1, 2, 3]
        for _ in range(100):
            await asyncio.sleep(0.1)
            assert first.live_ids == [1, 3]
        assert first.changes == before + 1
        first.presence.note_ended(2)
        first.presence.note_ended(7)
        assert first.live_ids == [1, 3]


@on_virtual_time
async def test_broker_presumed_dead_is_listed_again_after_a_heartbeat() -> None:
    async with cluster(ScriptedOrder(), 3, linked=True) as (first, _, third):
        first.presence.note_ended(2)
        assert first.live_ids == [1, 3]
        assert third.live_ids == [1, 2, 3]
        await asyncio.sleep(5 * SETTINGS.beat_interval_s)
        assert first.live_ids == [1, 2, 3]


@on_virtual_time
async def test_connected_brokers_stay_listed_while_the_store_is_full() -> None:
    store = ScriptedOrder()
    async with cluster(store, 3, linked=True) as brokers:
        first, second, _ = brokers
        before = [broker.changes for broker in brokers]
        store.is_full = True
        await asyncio.sleep(10 * SETTINGS.forget_s)
        assert [broker.live_ids for broker in brokers] == [[1, 2, 3]] * 3
        # A brief disconnection is tolerated; a lasting one means that the broker is dead.
        first.links.remove(2)
        await asyncio.sleep(SETTINGS.beat_interval_s)
        first.links.append(2)
        await asyncio.sleep(SETTINGS.session_s)
        store.is_full = False
        await asyncio.sleep(2 * SETTINGS.session_s)
        assert [broker.live_ids for broker in brokers] == [[1, 2, 3]] * 3
        assert [broker.changes for broker in brokers] == before
        store.is_full = True
        await asyncio.sleep(SETTINGS.session_s)
        first.links.remove(2)
        await asyncio.sleep(SETTINGS.session_s)
        assert first.live_ids == [1, 3]
        assert second.live_ids == [1, 2, 3]


@on_virtual_time
async def test_dead_broker_registration_is_eventually_deleted() -> None:
    store = ScriptedOrder()
    async with cluster(store, 2) as (_, second):
        second.task.cancel()
        await asyncio.sleep(SETTINGS.forget_s + 2 * SETTINGS.beat_interval_s)
        assert [
            registration.node_id for registration in decode_brokers(await store.read_cell(CELL))
        ] == [1]


@asynccontextmanager
async def running(store: ScriptedOrder, *brokers: Registration) -> AsyncIterator[list[Broker]]:
    """Start the brokers one after another."""
    async with asyncio.TaskGroup() as tasks:
        started = []
        for own in brokers:
            started.append(Broker(store, await register_broker(store, own), ()))
            started[-1].task = tasks.create_task(started[-1].presence.serve())
            await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        yield started
        for broker in started:
            broker.task.cancel()


NEXT_LEVEL = BASE_LEVEL + 1


def with_level(level: int, own: Registration) -> Registration:
    return msgspec.structs.replace(own, newest_level=level)


async def upgrade(broker: Broker, tasks: asyncio.TaskGroup) -> Broker:
    """Stop a broker and replace it with one that supports the next format level."""
    broker.task.cancel()
    await broker.presence.leave()
    own = broker.presence.own
    new = with_level(NEXT_LEVEL, new_registration(own.port, "upgraded"))
    upgraded = Broker(broker.store, await register_broker(broker.store, new, own.node_id), ())
    upgraded.task = tasks.create_task(upgraded.presence.serve())
    await asyncio.sleep(2 * SETTINGS.beat_interval_s)
    return upgraded


@pytest.mark.parametrize("order", [(0, 1, 2), (2, 1, 0), (1, 0, 2)])
@on_virtual_time
async def test_format_level_rises_a_minute_after_the_last_upgrade(order: Sequence[int]) -> None:
    async with (
        running(ScriptedOrder(), *map(new_registration, (1, 2, 3))) as old,
        asyncio.TaskGroup() as tasks,
    ):
        new = [await upgrade(old[index], tasks) for index in order]
        last_upgrade_s = asyncio.get_running_loop().time() - 2 * SETTINGS.beat_interval_s
        while asyncio.get_running_loop().time() < last_upgrade_s + SETTINGS.forget_s - 0.5:
            assert [broker.presence.agreed_level.level for broker in new] == [BASE_LEVEL] * 3
            await asyncio.sleep(0.5)
        await asyncio.sleep(3 * SETTINGS.beat_interval_s)
        assert [broker.presence.agreed_level.level for broker in new] == [NEXT_LEVEL] * 3
        for broker in new:
            broker.task.cancel()


@on_virtual_time
async def test_new_journal_uses_the_newest_format_level_immediately() -> None:
    async with running(ScriptedOrder(), with_level(NEXT_LEVEL, new_registration(1))) as (broker,):
        agreed = broker.presence.agreed_level
        assert agreed.level == BASE_LEVEL
        agreed.note_empty_journal()
        assert agreed.level == NEXT_LEVEL


@on_virtual_time
async def test_old_broker_holds_back_the_format_level_until_forgotten() -> None:
    async with running(
        ScriptedOrder(), with_level(NEXT_LEVEL, new_registration(1)), new_registration(2)
    ) as (
        new,
        old,
    ):
        agreed = new.presence.agreed_level
        agreed.note_empty_journal()
        assert agreed.level == BASE_LEVEL
        old.task.cancel()
        await old.presence.leave()
        await asyncio.sleep(SETTINGS.forget_s - 2 * SETTINGS.beat_interval_s)
        assert agreed.level == BASE_LEVEL
        await asyncio.sleep(4 * SETTINGS.beat_interval_s)
        assert agreed.level == NEXT_LEVEL


@on_virtual_time
async def test_forgotten_broker_registers_again_after_a_pause() -> None:
    store = ScriptedOrder()
    async with cluster(store, 2) as (first, second), asyncio.TaskGroup() as tasks:
        second.task.cancel()
        await asyncio.sleep(2 * SETTINGS.forget_s)
        assert [broker.node_id for broker in decode_brokers(await store.read_cell(CELL))] == [1]
        second.task = tasks.create_task(second.presence.serve())
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        assert first.live_ids == second.live_ids == [1, 2]
        second.task.cancel()


@pytest.mark.guarantee(name="outage-liveness")
@on_virtual_time
async def test_store_outage_does_not_mark_brokers_as_dead() -> None:
    store = ScriptedOrder()
    async with cluster(store, 3) as brokers:
        before = [broker.changes for broker in brokers]
        store.is_down = True
        await asyncio.sleep(10 * SETTINGS.forget_s)
        store.is_down = False
        await asyncio.sleep(3 * SETTINGS.session_s)
        assert [broker.live_ids for broker in brokers] == [[1, 2, 3]] * 3
        assert [broker.changes for broker in brokers] == before


@on_virtual_time
async def test_broker_stays_listed_when_heartbeat_responses_are_lost() -> None:
    store = ScriptedOrder()
    async with cluster(store, 2) as brokers:
        store.lost_responses = 20
        await asyncio.sleep(SETTINGS.session_s)
        assert [broker.live_ids for broker in brokers] == [[1, 2]] * 2


# Leaving ----------------------------------------------------------------------------------------


@on_virtual_time
async def test_leaving_broker_is_unlisted_without_waiting_for_a_timeout() -> None:
    store = ScriptedOrder()
    async with cluster(store, 3) as (first, second, third):
        await second.presence.leave()
        assert second.live_ids == [1, 3]
        assert second.presence.preferred("thing") in (1, 3)
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        assert first.live_ids == third.live_ids == [1, 3]
        await asyncio.sleep(SETTINGS.session_s)
        assert [
            registration.node_id for registration in decode_brokers(await store.read_cell(CELL))
        ] == [1, 3]


@on_virtual_time
async def test_unregister_removes_an_absent_broker_and_frees_its_node_id() -> None:
    store = ScriptedOrder()
    async with cluster(store, 3) as (first, second, third):
        for stopped, is_graceful in (third, True), (second, False):
            stopped.task.cancel()
            if is_graceful:
                await stopped.presence.leave()
            await asyncio.sleep(SETTINGS.unlinked_session_s + 2 * SETTINGS.beat_interval_s)
            assert first.presence.absent_ids == [stopped.presence.own.node_id]
            (absent,) = first.presence.absent(stopped.presence.own.every_listener[0])
            assert (absent.node_id, absent.port) == (
                stopped.presence.own.node_id,
                stopped.presence.own.port,
            )
            await first.presence.unregister(stopped.presence.own.node_id)
            assert first.presence.absent_ids == []
            if is_graceful:
                await asyncio.sleep(2 * SETTINGS.beat_interval_s)
                assert second.presence.absent_ids == []
        # The node id is free immediately, even for a broker at a different address.
        start_s = asyncio.get_running_loop().time()
        assert (await register_broker(store, new_registration(4), 2)).node_id == 2
        assert asyncio.get_running_loop().time() == start_s
        await asyncio.sleep(SETTINGS.forget_s + 2 * SETTINGS.beat_interval_s)
        assert [
            registration.node_id for registration in decode_brokers(await store.read_cell(CELL))
        ] == [1]


@on_virtual_time
async def test_broker_unregistered_during_a_pause_registers_again() -> None:
    store = ScriptedOrder()
    async with cluster(store, 2) as (first, second), asyncio.TaskGroup() as tasks:
        second.task.cancel()
        await asyncio.sleep(SETTINGS.unlinked_session_s + 2 * SETTINGS.beat_interval_s)
        await first.presence.unregister(2)
        second.task = tasks.create_task(second.presence.serve())
        await asyncio.sleep(2 * SETTINGS.beat_interval_s)
        assert first.live_ids == second.live_ids == [1, 2]
        second.task.cancel()


@on_virtual_time
async def test_last_broker_still_lists_itself_after_leaving() -> None:
    store = ScriptedOrder()
    async with cluster(store, 1) as (broker,):
        await broker.presence.leave()
        assert broker.live_ids == [1]
        assert decode_brokers(await store.read_cell(CELL)) == []


@on_virtual_time
async def test_leave_returns_during_a_store_outage() -> None:
    store = ScriptedOrder()
    async with cluster(store, 1) as (broker,):
        store.is_down = True
        await broker.presence.leave()
        store.is_down = False
        assert len(decode_brokers(await store.read_cell(CELL))) == 1, "the removal must have failed"


# Cluster identity -------------------------------------------------------------------------------


@on_virtual_time
async def test_brokers_on_one_store_share_the_cluster_identity() -> None:
    store = ScriptedOrder()
    first = await read_or_make_identity(store, Random(1))
    assert await read_or_make_identity(store, Random(2)) == first
    assert len(first.cluster_id) == 22
    assert len(first.secret) == 32
    assert repr(first) == f"Identity({first.cluster_id!r})"


@on_virtual_time
async def test_identity_is_read_back_after_a_lost_response() -> None:
    store = ScriptedOrder()
    store.lost_responses = 1
    assert await read_or_make_identity(store, Random(1)) == await read_or_make_identity(
        store, Random(2)
    )


# Startup: waiting until the other brokers list a new one ----------------------------------------


@on_virtual_time
async def test_introduce_returns_once_all_brokers_list_the_new_broker() -> None:
    store = ScriptedOrder()
    async with cluster(store, 2) as brokers, asyncio.TaskGroup() as tasks:
        # Stagger the heartbeats.
        await asyncio.sleep(0.3)
        late = Broker(store, await register_broker(store, new_registration(3)), ())
        late.task = tasks.create_task(late.presence.serve())
        listed_before = [list(broker.live_ids) for broker in brokers]
        start_s = asyncio.get_running_loop().time()
        await late.presence.introduce()
        assert listed_before == [[1, 2], [1, 2]]
        assert [broker.live_ids for broker in (*brokers, late)] == [[1, 2, 3]] * 3
        assert asyncio.get_running_loop().time() - start_s < SETTINGS.introduction_s
        late.task.cancel()


@on_virtual_time
async def test_introduce_also_waits_for_a_broker_that_has_just_started() -> None:
    store, brokers = ScriptedOrder(), []
    for port in (1, 2):
        own = new_registration(port)
        brokers.append(Broker(store, await register_broker(store, own), ()))
    early, late = brokers
    await late.presence.look()
    async with asyncio.TaskGroup() as tasks:
        for broker in brokers:
            broker.task = tasks.create_task(broker.presence.serve())
            await asyncio.sleep(0.01)
        await late.presence.introduce()
        assert early.live_ids == [1, 2]
        for broker in brokers:
            broker.task.cancel()


@on_virtual_time
async def test_introduce_returns_after_one_heartbeat_without_other_brokers() -> None:
    async with cluster(ScriptedOrder(), 1) as (broker,):
        start_s = asyncio.get_running_loop().time()
        await broker.presence.introduce()
        assert asyncio.get_running_loop().time() - start_s <= SETTINGS.introduction_poll_s


@pytest.mark.parametrize("is_down", [False, True])
def test_introduce_times_out_if_a_broker_never_acknowledges(*, is_down: bool) -> None:
    async def main() -> None:
        store = ScriptedOrder()
        async with cluster(store, 2, linked=True) as (silent, broker):
            silent.task.cancel()
            late = Broker(store, await register_broker(store, new_registration(3)), (1, 2))
            async with asyncio.TaskGroup() as tasks:
                late.task = tasks.create_task(late.presence.serve())
                store.is_down = is_down
                start_s = asyncio.get_running_loop().time()
                await late.presence.introduce()
                assert asyncio.get_running_loop().time() - start_s <= SETTINGS.introduction_s
                assert silent.live_ids == [1, 2]
                assert (3 in broker.live_ids) is not is_down
                late.task.cancel()

    run(main())


@on_virtual_time
async def test_registration_that_moves_without_reading_this_store_is_not_listed() -> None:
    original, replica = ScriptedOrder(), ScriptedOrder()
    async with cluster(original, 2), asyncio.TaskGroup() as tasks:
        replica.inner._cells = dict(original.inner._cells)
        broker = Broker(replica, await register_broker(replica, new_registration(9)), ())
        broker.task = tasks.create_task(broker.presence.serve())
        for _ in range(50):
            await asyncio.sleep(0.3)
            replica.inner._cells = dict(original.inner._cells)
            assert broker.live_ids == [3]
        broker.task.cancel()


# A broker's own estimate of whether its peers consider it dead ----------------------------------


@pytest.mark.guarantee(name="paused-broker")
@pytest.mark.parametrize("linked", [False, True])
@on_virtual_time
async def test_may_count_as_dead_is_true_whenever_peers_unlist_the_broker(*, linked: bool) -> None:
    store = ScriptedOrder()
    async with (
        cluster(store, 3, linked=linked) as (first, second, third),
        asyncio.TaskGroup() as tasks,
    ):
        presence = second.presence

        async def observe_listing(duration_s: float) -> set[bool]:
            """Poll for `duration_s`; return the observed values of "broker 2 is listed"."""
            observed = set()
            for _ in range(int(duration_s / 0.05)):
                await asyncio.sleep(0.05)
                is_listed = 2 in first.live_ids and 2 in third.live_ids
                assert is_listed or presence.may_count_as_dead
                observed.add(is_listed)
            return observed

        assert await observe_listing(10) == {True}
        assert not presence.may_count_as_dead
        second.task.cancel()
        assert await observe_listing(SETTINGS.unlinked_session_s / 2) == {True}
        assert not presence.may_count_as_dead
        assert await observe_listing(2 * SETTINGS.session_s) == {True, False}
        second.task = tasks.create_task(presence.serve())
        assert await observe_listing(5 * SETTINGS.beat_interval_s) == {True, False}
        assert not presence.may_count_as_dead
        second.task.cancel()


@on_virtual_time
async def test_may_count_as_dead_is_false_if_alone_or_the_store_is_full() -> None:
    store = ScriptedOrder()
    async with cluster(store, 1) as (alone,):
        store.is_down = True
        await asyncio.sleep(SETTINGS.forget_s)
        assert not alone.presence.may_count_as_dead
    store = ScriptedOrder()
    async with cluster(store, 3, linked=True) as brokers:
        store.is_full = True
        await asyncio.sleep(SETTINGS.forget_s)
        assert not any(broker.presence.may_count_as_dead for broker in brokers)
