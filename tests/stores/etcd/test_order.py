"""The etcd order store, tested against real servers."""

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import asynccontextmanager
from functools import partial
from itertools import count
from typing import Any

import grpc
import grpc.aio
import pytest

from tests.support.engine.single_node import A, WatchedBlobs, WatchedOrder, make_log, running
from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tests.support.stores.real_loop import run_real
from tests.support.stores.remote_stores import (
    LONG_TIMEOUT_S,
    NotificationRecorder,
    append_until_settled,
    append_with_retries,
    etcd_order,
    etcd_stores,
    etcd_url,
    fill_first,
    read,
    with_retries,
)
from tests.support.stores.server_faults import TIMEOUT_S, FaultyOrderStore, with_faults
from tidings.core.pages import PageFormat
from tidings.engine.log import NewBatch
from tidings.engine.settings import Settings
from tidings.errors import Corrupt, Indeterminate, InvalidRequest, TidingsError, Unavailable
from tidings.ports import Appended, Occupied, Trimmed, Unsettled
from tidings.stores.etcd import EtcdAddress, EtcdOrderStore, open_etcd
from tidings.stores.etcd.client import EtcdClient
from tidings.stores.etcd.keys import slot_of
from tidings.stores.etcd.messages import (
    DELETE_RANGE,
    RANGE,
    TXN,
    Fields,
    RangeResponse,
    _number,
    delete_range_request,
    range_request,
)
from tidings.stores.etcd.order import READ_SLOTS_MAX, TRIM_STEP_SLOTS
from tidings.testing.contract import order_store_checks
from tidings.testing.contract.order_assertions import fill
from tidings.types import Slot

pytestmark = pytest.mark.real

CHECKS = order_store_checks()
LINEARIZABILITY_CHECKS = [name for name in CHECKS if name.endswith("linearizable")]


@pytest.fixture(
    scope="module", params=["installed", pytest.param("current", marks=pytest.mark.sweep)]
)
def is_current(request: pytest.FixtureRequest) -> bool:
    """Whether to run the current version of etcd, or the old one that is installed."""
    return request.param == "current"


@pytest.fixture(scope="module")
def url(is_current: bool) -> Iterator[str]:
    """The URL of a healthy etcd server."""
    with start_or_skip(lambda: databases.etcd(is_current=is_current)) as server:
        yield f"etcd://{server.address}"


@pytest.mark.extended
@pytest.mark.parametrize("name", CHECKS)
def test_order_store_passes_contract_check(name: str, url: str) -> None:
    run_real(CHECKS[name](etcd_order(url)))


# Faults -------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def restartable_server() -> Iterator[databases.Server]:
    """An etcd server that tests may kill and pause."""
    with start_or_skip(databases.etcd) as server:
        yield server


@pytest.mark.extended
@pytest.mark.parametrize("name", LINEARIZABILITY_CHECKS)
def test_order_store_is_linearizable_under_kills_and_pauses(
    name: str, restartable_server: databases.Server
) -> None:
    store_factory, faults = with_faults(
        etcd_order(f"etcd://{restartable_server.address}", TIMEOUT_S),
        FaultyOrderStore,
        restartable_server,
    )
    run_real(CHECKS[name](store_factory))
    assert faults


@pytest.mark.extended
def test_append_to_hung_server_is_unsettled_and_can_be_retried(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        async with etcd_stores(f"etcd://{restartable_server.address}", 1, timeout_s=0.5) as (
            store,
        ):
            await fill_first(store)
            restartable_server.pause()
            try:
                assert isinstance(await store.append(Slot(1), b"b"), Unsettled)
                with pytest.raises(Unavailable):
                    await store.read(Slot(0), 1)
            finally:
                restartable_server.resume()
            outcome = await with_retries(lambda: append_until_settled(store, Slot(1), b"b"))
            assert outcome in (Appended(), Occupied(b"b"))

    run_real(main())


@pytest.mark.extended
def test_store_is_unavailable_while_server_is_down_then_reconnects(
    restartable_server: databases.Server,
) -> None:
    async def main() -> None:
        async with etcd_stores(f"etcd://{restartable_server.address}", 1) as (store,):
            assert await store.append(Slot(0), b"a") == Appended()
            restartable_server.kill()
            with pytest.raises(Unavailable):
                await append_until_settled(store, Slot(1), b"b")
            restartable_server.start()
            assert await read(store) == [b"a"]
            assert await append_until_settled(store, Slot(1), b"b") == Appended()

    run_real(main())


# Several members ----------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def cluster() -> Iterator[list[databases.Server]]:
    """An etcd cluster of three members."""
    with start_or_skip(lambda: databases.etcd_cluster(3)) as members:
        yield members


@pytest.mark.extended
@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_cluster_survives_loss_of_any_one_member(
    fault: str, cluster: list[databases.Server]
) -> None:
    async def main() -> None:
        async with etcd_stores(etcd_url(cluster), 1, timeout_s=2.0) as (store,):
            slot = 0
            for member in cluster:
                if fault == "kill":
                    member.kill()
                else:
                    member.pause()
                for _ in range(5):
                    entry = b"%d" % slot
                    assert await append_with_retries(store, slot) in (Appended(), Occupied(entry))
                    slot += 1
                if fault == "kill":
                    member.begin_start()
                    member.await_ready()
                else:
                    member.resume()
            assert await read(store) == [b"%d" % number for number in range(slot)]

    run_real(main())


@pytest.mark.extended
def test_unreachable_member_is_skipped(
    cluster: list[databases.Server],
) -> None:
    async def main() -> None:
        closed_port = "127.0.0.1:1"
        url = etcd_url(cluster).replace("etcd://", f"etcd://{closed_port},")
        async with etcd_stores(url, 1) as (store,):
            assert await store.append(Slot(0), b"a") == Appended()

    run_real(main())


# etcd-specific behavior ---------------------------------------------------------------------------


@pytest.mark.extended
def test_large_trim_deletes_all_keys_below_boundary(url: str) -> None:
    async def main() -> None:
        end = TRIM_STEP_SLOTS + 5
        async with etcd_stores(url, 1) as (store,):
            for slot in range(end):
                assert await store.append(Slot(slot), b"x") == Appended()
            await store.trim(Slot(end - 1))
            assert await store.read(Slot(end - 2), 9) == Trimmed()
            assert await store.read(Slot(end - 1), 9) == [b"x"]
            all_slots = range_request(store._slots.encode(), store._slots.encode() + b":")
            response = RangeResponse.decode(await store._client.call(RANGE, all_slots))
            assert [slot_of(pair) for pair in response.pairs] == [end - 1]

    run_real(main())


@pytest.mark.extended
def test_range_requests_are_limited_and_unsorted(url: str) -> None:
    """A sorted or unlimited range request makes etcd load every value in the range."""
    ranges: list[Fields] = []

    async def main() -> None:
        async with grpc.aio.insecure_channel(url.removeprefix("etcd://")) as member:

            async def recording_proxy(method: str, request: bytes, _context: object) -> bytes:
                if method == RANGE:
                    ranges.append(Fields(request))
                response: bytes = await member.unary_unary(method, None, None)(request)
                return response

            async with (
                mock_etcd(recording_proxy) as port,
                etcd_stores(f"etcd://127.0.0.1:{port}", 1) as (store,),
            ):
                await fill(store, *[b"x"] * (TRIM_STEP_SLOTS + 5))
                listener = NotificationRecorder()
                async with asyncio.TaskGroup() as tasks:
                    following = tasks.create_task(store.follow(listener))
                    await listener.wait_for(TRIM_STEP_SLOTS + 4)
                    following.cancel()
                await store.trim(Slot(TRIM_STEP_SLOTS + 2))
                assert await store.read(Slot(TRIM_STEP_SLOTS + 2), 9) == [b"x"] * 3

    run_real(main())
    end, limit, sort_order = 2, 3, 5
    assert any(fields.one(end) for fields in ranges)
    for fields in ranges:
        assert fields.number(limit) == 1 or not fields.one(end)
        assert not fields.number(sort_order)


@pytest.mark.extended
def test_read_spanning_several_requests_returns_all_entries(url: str) -> None:
    async def main() -> None:
        entries = [b"%d" % slot for slot in range(2 * READ_SLOTS_MAX + 3)]
        async with etcd_stores(url, 1) as (store,):
            for slot, entry in enumerate(entries):
                await store.append(Slot(slot), entry)
            assert await store.read(Slot(0), 1000) == entries

    run_real(main())


@pytest.mark.extended
def test_missing_slot_raises_corrupt(url: str) -> None:
    async def main() -> None:
        async with etcd_stores(url, 1) as (store,):
            for slot in range(3):
                await store.append(Slot(slot), b"x")
            delete_request = delete_range_request(store._slot_key(1), store._slot_key(2))
            await store._client.call(DELETE_RANGE, delete_request)
            with pytest.raises(Corrupt, match="slot 1 is missing"):
                await store.read(Slot(0), 9)

    run_real(main())


@pytest.mark.extended
def test_append_at_trim_boundary_succeeds(url: str) -> None:
    async def main() -> None:
        async with etcd_stores(url, 1) as (store,):
            await fill(store, b"a", b"b")
            await store.trim(Slot(2))
            assert await store.append(Slot(2), b"c") == Appended()
            assert await store.append(Slot(2), b"d") == Occupied(b"c")
            assert await store.append(Slot(3), b"d") == Appended()

    run_real(main())


@pytest.mark.extended
def test_append_past_end_of_journal_raises_corrupt(url: str) -> None:
    async def main() -> None:
        async with etcd_stores(url, 1) as (store,):
            await fill(store, b"a", b"b")
            with pytest.raises(Corrupt, match="backup"):
                await store.append(Slot(3), b"d")
            assert await store.read(Slot(0), 9) == [b"a", b"b"]

    run_real(main())


@pytest.mark.extended
def test_missing_boundary_key_raises_corrupt(url: str) -> None:
    async def main() -> None:
        async with etcd_stores(url, 1) as (store,):
            await store.append(Slot(0), b"x")
            delete_request = delete_range_request(store._boundary, store._boundary + b"\0")
            await store._client.call(DELETE_RANGE, delete_request)
            with pytest.raises(Corrupt, match="boundary"):
                await store.append(Slot(1), b"x")
            with pytest.raises(Corrupt, match="boundary"):
                await store.read(Slot(0), 9)

    run_real(main())


@pytest.mark.extended
def test_records_are_refused_before_the_quota_is_exceeded() -> None:
    async def main(url: str) -> None:
        async with etcd_stores(url, 1) as (store,):
            blobs = WatchedBlobs(WatchedOrder())
            blobs.lost_puts = 10**9
            pages = PageFormat(8, 1000, 10**6, has_segments=True)
            settings = Settings(linger_s=0, checkpoint_pages=1, submission_bytes_max=10**6)
            log = make_log(store, blobs, settings=settings, page_format=pages)
            batches = [NewBatch(A, bytes(store.inline_bytes_max))] * 10

            async def fill() -> None:
                for _ in range(1000):
                    await log.append_all(batches)

            async with running(log):
                await log.create_topic("a")
                with pytest.raises(Unavailable, match="the order store is nearly full"):
                    await fill()
                # Trimming needs writes, which a full etcd would refuse.
                blobs.lost_puts = 0
                while not isinstance(await store.read(Slot(0), 1), Trimmed):  # noqa: ASYNC110
                    await asyncio.sleep(0.05)

    # etcd reports its sizes up to 100 ms late, so the reserve must hold the writes of that time.
    with start_or_skip(lambda: databases.etcd("--quota-backend-bytes=100000000")) as server:
        run_real(main(f"etcd://{server.address}"))


@pytest.mark.extended
def test_compacted_entries_free_quota_although_the_file_keeps_its_size(is_current: bool) -> None:
    async def main(url: str) -> None:
        async with etcd_stores(url, 1) as (store,):

            async def free_bytes() -> int:
                room = await store.room()
                assert room is not None
                return room.free_bytes

            before, entry = await free_bytes(), bytes(1024 * 1024)
            await fill(store, *[entry] * 16)
            # etcd updates its sizes when it commits, every 100 ms.
            while (full := await free_bytes()) > before - 12 * len(entry):  # noqa: ASYNC110
                await asyncio.sleep(0.02)
            await store.trim(Slot(16))
            revision = RangeResponse.decode(await store._client.call(RANGE, range_request(b"x")))
            compaction = _number(1, revision.revision) + _number(2, 1)
            await store._client.call("/etcdserverpb.KV/Compact", compaction)
            # Freed pages are counted after later commits.
            for number in count():
                await store.swap_cell(f"cell {number}", None, b"value")
                if await free_bytes() > full + 8 * len(entry):
                    break

    with start_or_skip(lambda: databases.etcd(is_current=is_current)) as server:
        run_real(main(f"etcd://{server.address}"))


@pytest.mark.extended
def test_exceeded_quota_rejects_writes_but_serves_reads() -> None:
    async def main(url: str) -> None:
        async with etcd_stores(url, 1) as (store,):
            entry = bytes(1024 * 1024)
            # The number of entries that fit depends on timing, because the quota also counts pages
            # copied by etcd's periodic commits.
            stored: list[bytes] = []

            async def append_until_full() -> None:
                for slot in range(200):
                    # etcd applies the request that exceeds the quota, although it returns an error.
                    assert await store.append(Slot(slot), entry) in (Appended(), Occupied(entry))
                    stored.append(entry)

            with pytest.raises(Unavailable, match="defragment"):
                await append_until_full()
            assert stored
            assert await store.read(Slot(0), 200) == stored

    with start_or_skip(lambda: databases.etcd("--quota-backend-bytes=4000000")) as server:
        run_real(main(f"etcd://{server.address}"))


@pytest.mark.extended
def test_request_over_max_request_bytes_names_the_option() -> None:
    async def main(url: str) -> None:
        async with etcd_stores(url, 1) as (store,):
            with pytest.raises(InvalidRequest, match="max-request-bytes"):
                await store.append(Slot(0), bytes(1024 * 1024))
            assert await store.append(Slot(0), b"small") == Appended()

    with start_or_skip(lambda: databases.etcd("--max-request-bytes=50000")) as server:
        run_real(main(f"etcd://{server.address}"))


def test_unresponsive_etcd_times_out() -> None:
    async def main() -> None:
        with socket.create_server(("127.0.0.1", 0)) as silent:
            port = silent.getsockname()[1]
            with pytest.raises(Unavailable):
                async with open_etcd(f"etcd://127.0.0.1:{port}", timeout_s=0.2):
                    pass

    run_real(main())


Code = grpc.StatusCode


@pytest.mark.parametrize(
    ("code", "text", "expected"),
    [
        (Code.UNAVAILABLE, "etcdserver: request timed out", Unsettled),
        (Code.UNAVAILABLE, "etcdserver: leader changed", Unsettled),
        (Code.UNAVAILABLE, "etcdserver: no leader", Unsettled),
        (Code.DEADLINE_EXCEEDED, "context deadline exceeded", Unsettled),
        (Code.CANCELLED, "", Unsettled),
        (Code.UNKNOWN, "raft: stopped", Unsettled),
        (Code.INTERNAL, "", Unsettled),
        (Code.RESOURCE_EXHAUSTED, "etcdserver: too many requests", Unavailable),
        (Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded", Unsettled),
        (Code.RESOURCE_EXHAUSTED, "Bandwidth exhausted or memory limit exceeded", Unsettled),
        (Code.RESOURCE_EXHAUSTED, "grpc: received message larger than max", InvalidRequest),
        (Code.UNAVAILABLE, "etcdserver: rpc not supported for learner", Unavailable),
        (Code.FAILED_PRECONDITION, "etcdserver: rpc not supported for learner", Unavailable),
        (Code.PERMISSION_DENIED, "etcdserver: permission denied", Unavailable),
        (Code.DATA_LOSS, "etcdserver: corrupt cluster", Unavailable),
        (Code.INVALID_ARGUMENT, "etcdserver: request is too large", InvalidRequest),
    ],
)
def test_grpc_error_is_definite_only_if_request_was_not_applied(
    code: grpc.StatusCode, text: str, expected: type
) -> None:
    async def main() -> None:
        async with failing_etcd(code, text) as port:
            client = EtcdClient(EtcdAddress((f"127.0.0.1:{port}",)), timeout_s=LONG_TIMEOUT_S)
            try:
                outcome: object = await EtcdOrderStore(client, "x").append(Slot(0), b"a")
            except TidingsError as error:
                outcome = error
            assert isinstance(outcome, expected)
            await client.close()

    run_real(main())


@pytest.mark.extended
@pytest.mark.parametrize("is_applied", [True, False])
def test_append_is_read_back_after_no_space_error(is_applied: bool, url: str) -> None:
    async def main() -> None:
        async with store_with_one_no_space_error(url, is_applied=is_applied) as store:
            if is_applied:
                assert await store.append(Slot(0), b"a") == Occupied(b"a")
            else:
                with pytest.raises(Unavailable, match="full"):
                    await store.append(Slot(0), b"a")
                assert await store.append(Slot(0), b"a") == Appended()

    run_real(main())


@pytest.mark.extended
@pytest.mark.parametrize("is_applied", [True, False])
def test_swap_after_no_space_error_is_indeterminate_only_if_applied(
    is_applied: bool, url: str
) -> None:
    async def main() -> None:
        async with store_with_one_no_space_error(url, is_applied=is_applied) as store:
            with pytest.raises(Indeterminate if is_applied else Unavailable, match="full"):
                await store.swap_cell("x", None, b"a")
            assert await store.read_cell("x") == (b"a" if is_applied else None)

    run_real(main())


@asynccontextmanager
async def store_with_one_no_space_error(
    url: str, *, is_applied: bool
) -> AsyncIterator[EtcdOrderStore]:
    """Yield a store whose next write returns "no space", with or without being applied."""
    txn_counter = count()

    async def proxy(
        method: str, request: bytes, context: grpc.aio.ServicerContext[bytes, bytes]
    ) -> bytes:
        # The first transaction creates the boundary key, so fail the second.
        is_full = method == TXN and next(txn_counter) == 1
        if is_applied or not is_full:
            async with grpc.aio.insecure_channel(url.removeprefix("etcd://")) as channel:
                result: bytes = await channel.unary_unary(method, None, None)(request)
        if is_full:
            await context.abort(
                Code.RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"
            )
        return result

    async with mock_etcd(proxy) as port, etcd_stores(f"etcd://127.0.0.1:{port}", 1) as (store,):
        yield store


@pytest.mark.extended
@pytest.mark.parametrize("code", [Code.UNAVAILABLE, Code.FAILED_PRECONDITION])
def test_etcd_learner_is_skipped(code: grpc.StatusCode, url: str) -> None:
    calls: list[str] = []

    async def refuse(
        method: str, _request: bytes, context: grpc.aio.ServicerContext[bytes, bytes]
    ) -> bytes:
        calls.append(method)
        await context.abort(code, "etcdserver: rpc not supported for learner")
        return b""

    async def main() -> None:
        async with mock_etcd(refuse) as port:
            learner_first = url.replace("etcd://", f"etcd://127.0.0.1:{port},")
            async with etcd_stores(learner_first, 1) as (store,):
                for slot in range(3):
                    assert await store.append(Slot(slot), b"a") == Appended()
                assert len(calls) == 1

    run_real(main())


Handler = Callable[[str, bytes, "grpc.aio.ServicerContext[bytes, bytes]"], Awaitable[bytes]]


@asynccontextmanager
async def failing_etcd(code: grpc.StatusCode, text: str) -> AsyncIterator[int]:
    """Run a server that fails every call with the given error, and yield its port."""

    async def fail(
        _method: str, _request: bytes, context: grpc.aio.ServicerContext[bytes, bytes]
    ) -> bytes:
        await context.abort(code, text)
        return b""

    async with mock_etcd(fail) as port:
        yield port


@asynccontextmanager
async def mock_etcd(handler: Handler) -> AsyncIterator[int]:
    """Run a mock server that passes every call to `handler`, and yield its port."""

    class Mock(grpc.GenericRpcHandler):  # type: ignore[misc]  # grpc declares no types
        def service(self, call: Any) -> Any:
            return grpc.unary_unary_rpc_method_handler(partial(handler, call.method))

    server = grpc.aio.server()
    server.add_generic_rpc_handlers((Mock(),))
    port = server.add_insecure_port("127.0.0.1:0")
    await server.start()
    try:
        yield port
    finally:
        await server.stop(None)
