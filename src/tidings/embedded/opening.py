"""`tidings.open`: opens and runs a log, given a path or URL."""

import asyncio
import os
import random
from collections.abc import AsyncIterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path

from tidings.clock import SystemClock
from tidings.deployment.memory_budget import memory_scale, scaled_engine
from tidings.deployment.ownership import Owner, check_owner
from tidings.deployment.standalone import ENGINE, NoPeers, Storage, in_folder, in_memory
from tidings.deployment.stored_configs import (
    CONFIGS_CELL,
    ERASURE_LAG,
    ERASURE_LAG_MS,
    decode_configs,
    topic_defaults_of,
)
from tidings.deployment.stored_retention import (
    BUILT_IN,
    RETENTION_CELL,
    TOPIC_DEFAULTS,
    decode_retention,
    protect_backup,
)
from tidings.embedded.lifetime import Lifetime
from tidings.embedded.log import EmbeddedLog
from tidings.embedded.topic_source import LogSource
from tidings.engine.calls.base import eraser_of, executor_of
from tidings.engine.log import Log
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.deleting_configs import SIZE, TIME, most_retaining
from tidings.inputs.file_permissions import make_private
from tidings.inputs.paths import read_place
from tidings.ports import Clock
from tidings.stores.folder import IDENTITY_FILE, open_folder
from tidings.system.memory_limit import read_memory_limit
from tidings.topics.compaction_keys import KeyedBatches
from tidings.topics.share_retention import first_unfinished
from tidings.topics.transactions.transaction_coordinator import TransactionCoordinator

_NODE = "n1"
"""The node id. A broker that serves the same folder uses the same id."""

_PROTECTING_CONFIGS = [name for name in TOPIC_DEFAULTS if name not in (TIME, SIZE)]
"""The topic defaults that the library takes over from a broker that has served the folder.

Without them, it could remove records that the broker keeps.
"""

TIDY_S_MAX = 1.0
"""How long to wait on close for the first round of background upkeep.

Without this wait, short-lived programs would never delete anything.
"""

ERASE_S_MAX = 10.0
"""How long to wait on close for a due erasure pass. The next run continues a longer one."""


@asynccontextmanager
async def open_log(path_or_url: str | os.PathLike[str]) -> AsyncIterator[EmbeddedLog]:
    """Open a log: `"memory:"`, or a data folder as a path (`~` is expanded) or `file:` URL.

    The folder is created if needed, and made private to the current user. `tidings serve --data`
    can serve it. Opening and closing block the event loop for a few milliseconds, and opening takes
    longer for a long journal. Leaving the block waits for calls in progress.

    Raises:
        Unavailable: Another process has the folder open, or it cannot be used.
        InvalidRequest: The folder belongs to another program, or the URL is not supported.
        Corrupt: The stored data is damaged, or was written by a later version.
    """
    async with (
        _storage(path_or_url) as storage,
        running(storage, SystemClock(), random.Random()) as log,
    ):
        yield log


def _storage(path_or_url: str | os.PathLike[str]) -> AbstractAsyncContextManager[Storage]:
    path = read_place(path_or_url)
    return in_memory() if path is None else _private_folder(path)


@asynccontextmanager
async def _private_folder(path: Path) -> AsyncIterator[Storage]:
    async with in_folder(path) as folder:
        make_private(path)
        yield folder


@asynccontextmanager
async def open_source(path: Path) -> AsyncIterator[LogSource]:
    """Open an existing data folder for queries, without changing its data.

    No upkeep runs, so queries also see the records that a broker would delete.

    Raises:
        Unavailable, InvalidRequest, Corrupt: See `open_log`.
    """
    if not (path / IDENTITY_FILE).exists():
        raise InvalidRequest(f"{path} is not a Tidings data folder")
    rng = random.Random()
    async with open_folder(path, rng) as folder:
        await check_owner(folder.order, folder.blobs, Owner(folder.cluster_id))
        async with _running(folder, SystemClock(), rng, is_read_only=True) as (log, lifetime):
            yield LogSource(log, lifetime)


@asynccontextmanager
async def running(storage: Storage, clock: Clock, rng: random.Random) -> AsyncIterator[EmbeddedLog]:
    """Run a log for the duration of the block. No other process may use its stores.

    Raises:
        Corrupt: The stored data is damaged.
    """
    async with _running(storage, clock, rng, is_read_only=False) as (log, lifetime):
        yield EmbeddedLog(log, clock, lifetime)


@asynccontextmanager
async def _running(
    storage: Storage, clock: Clock, rng: random.Random, *, is_read_only: bool
) -> AsyncIterator[tuple[Log, Lifetime]]:
    settings = scaled_engine(ENGINE, memory_scale(read_memory_limit()))
    log = Log(
        storage.order,
        storage.blobs,
        peers=NoPeers(_NODE),
        clock=clock,
        rng=rng,
        settings=replace(settings, is_read_only=is_read_only),
        batch_format=KeyedBatches(),
    )
    log.hold_records(partial(first_unfinished, log))
    configs = decode_configs(await storage.order.read_cell(CONFIGS_CELL))
    eraser_of(log).set_max_lag(int(configs.effective.get(ERASURE_LAG, ERASURE_LAG_MS)))
    defaults = topic_defaults_of(configs.effective)
    retention = decode_retention(await storage.order.read_cell(RETENTION_CELL))
    if not is_read_only:
        protect_backup(log, retention)
    stored = retention.values
    for name in _PROTECTING_CONFIGS:
        if name in stored:
            defaults.setdefault(name, most_retaining(name, [stored[name], BUILT_IN[name]]))
    log.set_topic_defaults(
        {name: defaults[name] for name in _PROTECTING_CONFIGS if name in defaults}
    )
    failure: Exception | None = None
    try:
        async with asyncio.TaskGroup() as tasks:
            background = [tasks.create_task(log.run(), name="log")]
            if not is_read_only:
                # Kafka clients may have left transactions open in this folder.
                coordinator = TransactionCoordinator(log, clock)
                background.append(tasks.create_task(coordinator.run(), name="transactions"))
            await log.barrier()
            lifetime = Lifetime(asyncio.get_running_loop())
            try:
                yield log, lifetime
            except Exception as error:  # noqa: BLE001 -- it is raised below, but not in a group
                failure = error
            finally:
                lifetime.end()
            await lifetime.drain()
            if not is_read_only:
                with suppress(TimeoutError):
                    async with asyncio.timeout(TIDY_S_MAX):
                        await log.tidied()
                with suppress(TimeoutError):
                    async with asyncio.timeout(ERASE_S_MAX):
                        await executor_of(log).erased()
            for task in reversed(background):
                task.cancel()
    except BaseExceptionGroup as group:
        _raise_single(group)
        raise
    if failure is not None:
        raise failure


def _raise_single(group: BaseExceptionGroup[BaseException]) -> None:
    """If an exception group contains only Tidings errors, raise the first one unwrapped."""
    expected, unknown = group.split(TidingsError)
    if expected is None or unknown is not None:
        return
    first: BaseException = expected
    while isinstance(first, BaseExceptionGroup):
        first = first.exceptions[0]
    raise first from None
