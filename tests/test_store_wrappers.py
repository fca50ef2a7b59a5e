"""A wrapper has exactly the abilities of its store, and its hooks see every variant of a call."""

import ast
import inspect
import re
from itertools import combinations
from random import Random

import pytest

from tests import ROOT
from tests.support.stores.scripted import ScriptedOrder
from tests.support.virtual_time import on_virtual_time
from tidings import ports
from tidings.deployment.shared import FollowedOrderStore
from tidings.deployment.standalone import Stores
from tidings.engine.retries import Retries, RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.errors import Indeterminate, Unavailable
from tidings.kafka.metrics.stores import CountedBlobStore, CountedOrderStore, StoreMetrics
from tidings.ports import Anchor, Appended, BlobStore, CellSwap, OrderStore, Unsettled
from tidings.store_wrappers import BlobStoreWrapper, Call, OrderStoreWrapper
from tidings.testing.contract.history import History, RecordingBlobStore, RecordingOrderStore
from tidings.testing.full_disk import Disk, on_disk

ANCHOR, SWAP = Anchor(0, b"mark"), CellSwap("cell", None, b"new")

ORDER_CALLS = {
    "append": ((2, b"entry"), Call.APPEND, ["append"]),
    "append_after": ((2, b"entry", b"before"), Call.APPEND, ["append"]),
    "append_with_blobs": ((2, b"entry", b"before", ["blob"]), Call.APPEND, ["append"]),
    "append_anchored": ((2, b"entry", ANCHOR, ["blob"]), Call.APPEND, ["append"]),
    "read": ((0, 1), Call.READ, []),
    "trim": ((1,), Call.TRIM, ["trim"]),
    "read_cell": (("cell",), Call.READ_CELL, []),
    "swap_cell": (SWAP, Call.SWAP, ["swap"]),
    "swap_and_trim": ((SWAP, 1, ANCHOR), Call.SWAP, ["swap", "trim"]),
    "load": ((0, [b"entry"]), Call.LOAD, []),
    "room": ((), Call.ROOM, []),
    "scrub": ((), Call.SCRUB, []),
}
BLOB_CALLS = {
    "put": (("blob", b"data"), Call.PUT, []),
    "get": (("blob",), Call.GET, ["get"]),
    "get_range": (("blob", 1, 2), Call.GET_RANGE, ["get"]),
    "get_ranges": (([("blob", 1, 2)],), Call.GET_RANGE, []),
    "delete": (("blob",), Call.DELETE, []),
    "is_empty": ((), Call.IS_EMPTY, []),
    "scrub": ((), Call.SCRUB, []),
    "shrink": ((0.5, 1), Call.SHRINK, []),
}
"""The arguments of each method, its kind, and the hooks that it passes."""

APPENDS = [name for name in ORDER_CALLS if name.startswith("append")]


class Store:
    """An order and blob store with the given methods, which records their calls."""

    entry_bytes_max = inline_bytes_max = 100
    can_trim = can_delete = is_exclusive = True

    def __init__(self, methods=(*ORDER_CALLS, *BLOB_CALLS), result=None):
        self.calls = []
        for name in methods:

            async def method(*arguments, name=name):
                self.calls.append((name, arguments))
                return result

            setattr(self, name, method)


def methods_of(protocol):
    return {name for name, _ in inspect.getmembers(protocol, inspect.iscoroutinefunction)}


@pytest.mark.parametrize(
    ("port", "wrapper", "calls"),
    [(OrderStore, OrderStoreWrapper, ORDER_CALLS), (BlobStore, BlobStoreWrapper, BLOB_CALLS)],
)
def test_wrapper_knows_every_ability_of_its_port(port, wrapper, calls):
    classes = [*filter(inspect.isclass, vars(ports).values()), FollowedOrderStore]
    methods = set().union(*(methods_of(item) for item in classes if port in item.__mro__))
    assert methods - methods_of(port) == set(wrapper.ABILITIES)
    assert methods - {"follow"} == set(calls)


def metrics():
    return StoreMetrics(lambda: 0.0, lambda: 0)


@pytest.mark.parametrize(
    ("wrap", "abilities"),
    [
        (OrderStoreWrapper, OrderStoreWrapper.ABILITIES),
        (lambda store: CountedOrderStore(store, metrics()), OrderStoreWrapper.ABILITIES),
        (lambda store: RecordingOrderStore(store, History()), OrderStoreWrapper.ABILITIES),
        (
            lambda store: on_disk(Stores(store, Store(), ""), Disk()).order,
            OrderStoreWrapper.ABILITIES,
        ),
        (BlobStoreWrapper, BlobStoreWrapper.ABILITIES),
        (lambda store: CountedBlobStore(store, metrics()), BlobStoreWrapper.ABILITIES),
        (lambda store: RecordingBlobStore(store, History()), BlobStoreWrapper.ABILITIES),
        (
            lambda store: RetryingBlobStore(store, Retries(Settings(), Random(0))),
            BlobStoreWrapper.ABILITIES,
        ),
    ],
)
def test_wrapper_has_exactly_the_abilities_of_its_store(wrap, abilities):
    for count in range(len(abilities) + 1):
        for chosen in combinations(abilities, count):
            wrapper = wrap(wrap(Store(chosen)))
            assert tuple(name for name in abilities if hasattr(wrapper, name)) == chosen


@pytest.mark.parametrize("method", [*ORDER_CALLS, *BLOB_CALLS])
@on_virtual_time
async def test_call_passes_its_hooks_once_and_reaches_the_same_method(method):
    arguments, kind, hooks = (ORDER_CALLS | BLOB_CALLS)[method]
    store, passed = Store(result="result"), []

    def hook(name):
        return lambda *arguments: passed.append(name or arguments[0]) or arguments[-1]()

    wrapper = (OrderStoreWrapper if method in ORDER_CALLS else BlobStoreWrapper)(store, hook(""))
    for name in ("append", "swap", "trim", "get"):
        setattr(wrapper, f"around_{name}", hook(name))
    assert await getattr(wrapper, method)(*arguments) == "result"
    assert (passed, store.calls) == ([*hooks, kind], [(method, tuple(arguments))])


@pytest.mark.parametrize("method", [*APPENDS, "swap_cell", "swap_and_trim", "load", "put"])
@on_virtual_time
async def test_full_disk_refuses_every_variant_of_a_write(method):
    store, disk = Store(), Disk()
    disk.is_full = True
    stores = on_disk(Stores(store, store, ""), disk)
    wrapper = stores.order if method in ORDER_CALLS else stores.blobs
    with pytest.raises(Unavailable, match="disk is full"):
        await getattr(wrapper, method)(*(ORDER_CALLS | BLOB_CALLS)[method][0])
    assert store.calls == []


@on_virtual_time
async def test_every_variant_of_an_append_is_counted():
    counts = metrics()
    wrapper = CountedOrderStore(Store(result=Appended()), counts)
    for method in APPENDS:
        await getattr(wrapper, method)(*ORDER_CALLS[method][0])
    assert counts.publishes == {"appended": len(APPENDS)}


def test_call_without_response_has_the_outcome_that_its_port_prescribes():
    assert Call.APPEND.without_response("late", None) == Unsettled("late")
    with pytest.raises(Indeterminate):
        Call.SWAP.without_response("late", None)
    with pytest.raises(Unavailable):
        Call.PUT.without_response("late", None)


VARIANTS = {*APPENDS, "trim", "swap_cell", "swap_and_trim", "get", "get_range"}
"""The calls with several variants. A wrapper that overrides one of them misses the others."""

MEMORY_CALLS = {*VARIANTS, "read", "read_cell", "load", "put", "delete"} - {"append_with_blobs"}


def classes_in(text):
    """Yield the name, bases, methods and constructor arguments of each class."""
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.ClassDef):
            methods = {getattr(item, "name", ""): item for item in node.body}
            inputs = ast.unparse(methods["__init__"].args) if "__init__" in methods else ""
            yield node.name, " ".join(map(ast.unparse, node.bases)), methods.keys(), inputs


def hidden_abilities(text):
    """Return the wrappers that spell out a port, or override one variant of a call."""
    return [
        name
        for name, bases, methods, inputs in classes_in(text)
        if (
            methods & VARIANTS
            if "StoreWrapper" in bases or "Faulty" in bases
            else re.search("OrderStore|BlobStore", inputs)
            and (methods >= {"put", "get"} or methods >= {"read_cell", "trim"})
        )
    ]


def handwritten_doubles(text):
    """Return the classes of a test that implement a store's calls, instead of scripting them."""
    return [
        name
        for name, bases, methods, inputs in classes_in(text)
        if methods & MEMORY_CALLS
        if re.search(r"Memory\w+Store|Scripted|Watched|Blobs|Order", bases)
        or re.search("OrderStore|BlobStore|Blobs|Bucket", inputs)
        or methods & {"get_range", "read_cell", "swap_cell"}
    ]


def find_offenders(folder, check, allowed):
    texts = {path: path.read_text() for path in folder.rglob("*.py") if path.name not in allowed}
    return [
        f"{path.name}: {name}"
        for path, text in texts.items()
        if re.search("Store|Order|Blobs", text) and "class " in text
        for name in check(text)
    ]


def test_no_wrapper_spells_out_a_port_or_overrides_one_variant_of_a_call():
    assert find_offenders(ROOT / "src", hidden_abilities, ["store_wrappers.py"]) == []


def test_tests_script_stores_and_write_no_doubles_of_their_own():
    # The planted bugs are wrong stores on purpose, which the contract suites must catch.
    planted = ["planted_blob_bugs.py", "planted_order_bugs.py"]
    assert find_offenders(ROOT / "tests", hidden_abilities, planted) == []
    assert find_offenders(ROOT / "tests", handwritten_doubles, ["scripted.py", *planted]) == []


@pytest.mark.parametrize(
    "text",
    [
        "class Slow(MemoryBlobStore):\n def put(): ...",
        "def test():\n class Slow(WatchedOrder):\n  def append(): ...",
        "class Slow:\n def __init__(self, inner: BlobStore): ...\n def get(): ...",
        "class Slow:\n def swap_cell(): ...",
    ],
)
def test_guard_detects_a_handwritten_double(text):
    assert handwritten_doubles(text) == ["Slow"]


@on_virtual_time
async def test_scripted_store_has_the_abilities_of_its_store_and_a_rule_sees_every_variant():
    store = Store([*ORDER_CALLS, "follow"])
    order = ScriptedOrder(store)
    order.refuse("append swap_cell")
    for method in (*APPENDS, "swap_cell", "swap_and_trim"):
        with pytest.raises(Unavailable):
            await getattr(order, method)(*ORDER_CALLS[method][0])
    assert store.calls == []
    assert all(hasattr(order, name) for name in OrderStoreWrapper.ABILITIES)
