"""Run the contract suites against the memory, SQLite, file and Maelstrom stores."""

from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pytest

from tests.support.stores.real_loop import file_blobs, packed_blobs, run_real, sqlite_order
from tests.support.stores.slow_services import blob_stores, order_stores
from tests.support.sweeps import sample
from tidings.ports import BlobStore, OrderStore
from tidings.stores.memory import MemoryBlobStore, MemoryOrderStore
from tidings.testing.contract import blob_store_checks, order_store_checks
from tidings.testing.contract.check import Make
from tidings.testing.loop import run

ORDER_CHECKS = order_store_checks()
BLOB_CHECKS = blob_store_checks()

each_order_check = pytest.mark.parametrize("name", ORDER_CHECKS)
each_blob_check = pytest.mark.parametrize("name", BLOB_CHECKS)
a_few_seeds = pytest.mark.parametrize("seed", range(sample(1, sweep=3)))
many_seeds = pytest.mark.parametrize("seed", range(sample(2, sweep=8)))

LATE_CHANCE = 0.05
"""The fraction of messages that arrive after their caller's timeout."""


def linearizability_checks(names: dict[str, object]) -> list[str]:
    return [name for name in names if name.endswith("linearizable")]


@asynccontextmanager
async def memory_order(count: int) -> AsyncIterator[Sequence[OrderStore]]:
    yield [MemoryOrderStore()] * count


@asynccontextmanager
async def memory_blobs(count: int) -> AsyncIterator[Sequence[BlobStore]]:
    yield [MemoryBlobStore()] * count


@a_few_seeds
@each_order_check
def test_memory_order_store_passes_contract_check(name: str, seed: int) -> None:
    run(ORDER_CHECKS[name](memory_order, seed))


@a_few_seeds
@each_blob_check
def test_memory_blob_store_passes_contract_check(name: str, seed: int) -> None:
    run(BLOB_CHECKS[name](memory_blobs, seed))


@each_order_check
def test_sqlite_order_store_passes_contract_check(name: str) -> None:
    run_real(ORDER_CHECKS[name](sqlite_order))


@pytest.mark.extended
@each_blob_check
@pytest.mark.parametrize("make", [file_blobs, packed_blobs])
def test_file_blob_store_passes_contract_check(name: str, make: Make[BlobStore]) -> None:
    run_real(BLOB_CHECKS[name](make))


@a_few_seeds
@each_order_check
def test_maelstrom_order_store_passes_contract_check(name: str, seed: int) -> None:
    run(ORDER_CHECKS[name](order_stores(seed, late_chance=0), seed))


@a_few_seeds
@each_blob_check
def test_maelstrom_blob_store_passes_contract_check(name: str, seed: int) -> None:
    run(BLOB_CHECKS[name](blob_stores(seed, late_chance=0), seed))


@many_seeds
@pytest.mark.parametrize("name", linearizability_checks({**ORDER_CHECKS}))
def test_maelstrom_order_store_is_linearizable_with_late_replies(name: str, seed: int) -> None:
    run(ORDER_CHECKS[name](order_stores(seed, LATE_CHANCE), seed))


@many_seeds
@pytest.mark.parametrize("name", linearizability_checks({**BLOB_CHECKS}))
def test_maelstrom_blob_store_is_linearizable_with_late_replies(name: str, seed: int) -> None:
    run(BLOB_CHECKS[name](blob_stores(seed, LATE_CHANCE), seed))


def test_both_suites_include_linearizability_checks() -> None:
    assert len(linearizability_checks({**ORDER_CHECKS})) == 3
    assert len(linearizability_checks({**BLOB_CHECKS})) == 2
