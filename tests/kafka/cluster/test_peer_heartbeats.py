"""Presence on a slow order store, where heartbeats keep losing the race for their cell."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from tests.support.stores.scripted import ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings.deployment.registrations import CELL, Registration, decode_brokers
from tidings.kafka.cluster.node_ids import register
from tidings.kafka.cluster.peer_heartbeats import PREFIX, PeerHeartbeats
from tidings.kafka.cluster.presence import Presence
from tidings.kafka.cluster.settings import PresenceSettings
from tidings.stores.memory import MemoryOrderStore

SETTINGS = PresenceSettings()
ROUND_TRIP_S = 1.5
POLL_S = 0.1


class Broker:
    """A broker with its own path to the store. Its peer connections never close."""

    def __init__(self, store: MemoryOrderStore, brokers: list[Broker]) -> None:
        self._store = store
        self._brokers = brokers
        self.round_trip_s = 0.0
        self.is_cut_off = self.loses_races = self.is_mute = self.is_deaf = False
        self.received_count = 0
        self._link = link = ScriptedOrder(store)
        link.before("*", lambda _request: asyncio.sleep(self.round_trip_s / 2))
        link.time_out("*", when=lambda _request: self.is_cut_off)
        link.after("*", lambda _request, _result: asyncio.sleep(self.round_trip_s / 2))
        link.respond("swap_cell", result=False, when=lambda _request: self.loses_races)

    async def start(self, tasks: asyncio.TaskGroup) -> None:
        port = len(self._brokers)
        own = Registration(0, f"life {port}", "host", port, "host", 9, None, 0)
        own = await register(self._link, own, node_id=None, settings=SETTINGS)
        self.presence = Presence(
            self._link,
            own,
            settings=SETTINGS,
            is_linked=lambda _: True,
            send=self._send,
        )
        self._brokers.append(self)
        self.task = tasks.create_task(self.presence.serve())

    def _send(self, node_id: int, message: bytes) -> None:
        receiver = self._brokers[node_id - 1]
        if not (self.is_mute or receiver.is_deaf):
            receiver.received_count += 1
            asyncio.get_running_loop().call_soon(receiver.presence.peer_heartbeats.handle, message)

    async def stored_beats(self) -> list[int]:
        return [broker.beat for broker in decode_brokers(await self._store.read_cell(CELL))]


@asynccontextmanager
async def cluster(count: int, round_trip_s: float) -> AsyncIterator[list[Broker]]:
    store, brokers = MemoryOrderStore(), []
    async with asyncio.TaskGroup() as tasks:
        for _ in range(count):
            await Broker(store, brokers).start(tasks)
            await asyncio.sleep(0.3)
        await asyncio.sleep(3)
        for broker in brokers:
            broker.round_trip_s = round_trip_s
        yield brokers
        for broker in brokers:
            broker.task.cancel()


async def observe(brokers: list[Broker], duration_s: float) -> set[tuple[bool, bool]]:
    """Return the states of the first broker: whether all list it, and whether it refuses."""
    first, *others = brokers
    states = set()
    for _ in range(int(duration_s / POLL_S)):
        await asyncio.sleep(POLL_S)
        is_listed = all(1 in other.presence.node_ids for other in others)
        assert is_listed or first.presence.may_count_as_dead
        states.add((is_listed, first.presence.may_count_as_dead))
    return states


@pytest.mark.parametrize("count", [2, 3, 8])
@on_virtual_time
async def test_brokers_stay_listed_and_take_turns_on_a_slow_store(count) -> None:
    async with cluster(count, ROUND_TRIP_S) as brokers:
        for _ in range(5):
            before = await brokers[0].stored_beats()
            assert await observe(brokers, 4 * count * ROUND_TRIP_S) == {(True, False)}
            assert all(map(int.__gt__, await brokers[0].stored_beats(), before))


@on_virtual_time
async def test_broker_that_loses_every_race_stays_listed() -> None:
    async with cluster(3, 0.01) as brokers:
        brokers[0].loses_races = True
        assert await observe(brokers, 2 * SETTINGS.forget_s) == {(True, False)}
        assert not any(broker.presence.may_count_as_dead for broker in brokers)


@on_virtual_time
async def test_broker_needs_no_confirmation_from_a_peer_that_has_exited() -> None:
    async with cluster(2, 0.01) as (survivor, killed):
        survivor.loses_races = True
        await asyncio.sleep(20)
        killed.task.cancel()
        survivor.loses_races = False
        while survivor.presence.beat_age_s > 1:  # noqa: ASYNC110 -- no event to await
            await asyncio.sleep(POLL_S)
        survivor.presence.note_ended(2)
        assert not survivor.presence.may_count_as_dead


@on_virtual_time
async def test_healthy_brokers_send_no_peer_heartbeats() -> None:
    async with cluster(3, 0.01) as brokers:
        before = [broker.received_count for broker in brokers]
        await asyncio.sleep(60)
        assert [broker.received_count for broker in brokers] == before


@pytest.mark.parametrize("round_trip_s", [0.01, ROUND_TRIP_S])
@pytest.mark.parametrize("fault", ["is_cut_off", "is_mute", "paused"])
@on_virtual_time
async def test_peer_heartbeats_do_not_delay_a_takeover(fault, round_trip_s) -> None:
    async with cluster(3, round_trip_s) as brokers:
        brokers[0].loses_races = True
        await asyncio.sleep(20)
        if fault == "paused":
            brokers[0].task.cancel()
        else:
            setattr(brokers[0], fault, True)
        await observe(brokers, SETTINGS.session_s + 2 + 6 * round_trip_s)
        assert [broker.presence.node_ids for broker in brokers[1:]] == [[2, 3]] * 2


@on_virtual_time
async def test_broker_refuses_records_unless_every_peer_confirms() -> None:
    async with cluster(3, 0.01) as brokers:
        # The third broker is also mute, or it would report that it has dropped the first.
        brokers[0].loses_races = brokers[2].is_deaf = brokers[2].is_mute = True
        assert (False, True) in await observe(brokers, 30)
        assert 1 in brokers[1].presence.node_ids


@on_virtual_time
async def test_confirmation_for_a_former_run_or_an_invalid_message_is_ignored(caplog) -> None:
    sent: list[bytes] = []
    former, current, peer = (
        PeerHeartbeats(
            name, lambda _, message: sent.append(message), lambda _: True, lambda *_: None
        )
        for name in ("former", "current", "peer")
    )
    registrations = [
        Registration(1, name, "host", 1, "host", 9, None, 0) for name in ("peer", "former")
    ]
    former.set_peers(registrations[:1])
    current.set_peers(registrations[:1])
    peer.set_peers(registrations[1:])
    former.send(is_late=False)
    peer.handle(sent.pop())
    for receiver in (former, current):
        receiver.handle(sent[0])
    assert current.confirmed_at("peer") < former.confirmed_at("peer") == 0
    current.handle(PREFIX + b"nonsense")
    assert "invalid heartbeat" in caplog.text


@pytest.mark.parametrize("round_trip_s", [0.01, ROUND_TRIP_S])
@on_virtual_time
async def test_broker_that_alone_loses_the_store_is_dropped_until_its_next_beat(
    round_trip_s,
) -> None:
    async with cluster(3, round_trip_s) as brokers:
        first, drops = brokers[0], []
        first.presence.drop_observers.append(lambda: drops.append(brokers[1].presence.node_ids))
        first.is_cut_off = True
        await observe(brokers, SETTINGS.session_s + 2 + 10 * round_trip_s)
        # That lasts longer than its registration, and than the memory of an absent broker.
        for _ in range(int(2 * SETTINGS.absent_s)):
            assert [broker.presence.is_dropped for broker in brokers] == [True, False, False]
            await asyncio.sleep(1)
        assert len(drops) == 1
        assert await brokers[1].presence.is_peer(1, first.presence.own.incarnation)
        first.is_cut_off = False
        await asyncio.sleep(10 + 30 * round_trip_s)
        assert not first.presence.is_dropped
        assert all(broker.presence.node_ids == [1, 2, 3] for broker in brokers)
        assert not any(broker.presence.dropped.registrations for broker in brokers)


@on_virtual_time
async def test_no_broker_is_dropped_while_all_lack_the_store() -> None:
    async with cluster(3, 0.01) as brokers:
        brokers[0].is_cut_off = True
        await asyncio.sleep(20)
        assert brokers[0].presence.is_dropped
        brokers[1].is_cut_off = brokers[2].is_cut_off = True
        await asyncio.sleep(SETTINGS.session_s + 1)
        for _ in range(100):
            assert not any(broker.presence.is_dropped for broker in brokers)
            await asyncio.sleep(1)


@on_virtual_time
async def test_message_about_an_earlier_beat_or_run_drops_nobody() -> None:
    async with cluster(2, 0.01) as (first, second):
        own = first.presence.own
        for outdated in (replace(own, beat=own.beat - 1), replace(own, incarnation="former")):
            second.presence.peer_heartbeats.tell_dropped(outdated)
            await asyncio.sleep(0)
            assert not first.presence.is_dropped
        second.presence.peer_heartbeats.tell_dropped(own)
        await asyncio.sleep(0)
        assert first.presence.is_dropped


@pytest.mark.parametrize("round_trip_s", [0.4, 0.7, 1.0])
@pytest.mark.parametrize("moment_s", [10.0, 10.3, 10.9, 11.7, 12.6])
@on_virtual_time
async def test_stopping_broker_deregisters_on_a_slow_store(round_trip_s, moment_s) -> None:
    async with cluster(3, round_trip_s) as brokers:
        await asyncio.sleep(moment_s)
        await brokers[0].presence.leave()
        assert len(await brokers[0].stored_beats()) == 2


@on_virtual_time
async def test_failure_to_deregister_is_logged_with_a_reason(caplog) -> None:
    async with cluster(2, 0.01) as (first, _):
        first.round_trip_s = 3600
        await first.presence.leave()
    assert "this broker: the order store did not accept that within 2 s" in caplog.text
