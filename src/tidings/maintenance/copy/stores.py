"""What a copy needs of the stores at both of its ends, and how it calls stores that fail."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, ParamSpec, Protocol, TypeVar

from tidings.errors import Indeterminate, Unavailable
from tidings.ports import AccessDenied, LoadableOrderStore, OrderStore, SearchableBlobStore, Trimmed
from tidings.storage.identity import Identity
from tidings.types import Slot

logger = logging.getLogger(__name__)

P = ParamSpec("P")
T = TypeVar("T")

PATIENCE_S = 60.0
"""How long a call is repeated that a store does not answer. Then the copy ends, and can go on when
it is started again."""

PAUSE_MIN_S = 0.1
PAUSE_MAX_S = 5.0
"""The pauses between two tries, which double. The log says why with the first of the longest."""


class Readable(Protocol):
    """The part of an order store that a copy reads."""

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`."""

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""


class ReadableBlobs(Protocol):
    """The part of a blob store that a copy reads."""

    async def get(self, name: str) -> bytes | None:
        """See `BlobStore`."""


class View(NamedTuple):
    """The stores of a source while its brokers work."""

    order: Readable
    blobs: ReadableBlobs


class Held(NamedTuple):
    """The stores of a source whose journal can be ended."""

    order: OrderStore
    blobs: ReadableBlobs


class Source(Protocol):
    """Where the data is."""

    @property
    def place(self) -> str:
        """The name of the stores, without passwords."""

    @property
    def identity(self) -> Identity:
        """The identity of the cluster."""

    @property
    def view(self) -> View:
        """The stores, to read while brokers use them."""

    def hold(self) -> AbstractAsyncContextManager[Held]:
        """Make sure that the journal can be ended, and wait for that if necessary."""


class Destination(Protocol):
    """Where the data goes."""

    @property
    def place(self) -> str:
        """The name of the stores, without passwords."""

    @property
    def order(self) -> LoadableOrderStore:
        """The order store."""

    @property
    def blobs(self) -> SearchableBlobStore:
        """The blob store."""

    async def release(self) -> None:
        """Let brokers open the stores, if more than the cell `cluster` keeps them out."""


async def patiently(call: Callable[P, Awaitable[T]], *args: P.args, **kwargs: P.kwargs) -> T:
    """Repeat a call that may be repeated until a store answers it.

    Raises:
        Unavailable: It did not, for `PATIENCE_S`.
        AccessDenied: It refuses this client.
    """
    loop = asyncio.get_running_loop()
    end_s = loop.time() + PATIENCE_S
    pause_s = PAUSE_MIN_S
    has_said = False
    while True:
        try:
            return await call(*args, **kwargs)
        except AccessDenied:
            raise
        except (Unavailable, Indeterminate) as error:
            if pause_s == PAUSE_MAX_S and not has_said:
                logger.warning("the copy waits: %s", error)
                has_said = True
            if loop.time() >= end_s:
                raise Unavailable(
                    f"{error}. Start the same command again: it goes on where it ended"
                ) from error
        await asyncio.sleep(pause_s)
        pause_s = min(2 * pause_s, PAUSE_MAX_S)


async def set_cell(order: OrderStore, name: str, value: bytes) -> None:
    """Set a cell that no other process changes, whatever it held.

    Raises:
        Unavailable: The store did not answer.
    """

    async def swap() -> None:
        held = await order.read_cell(name)
        if held != value and not await order.swap_cell(name, held, value):
            raise Unavailable(f"another process changes the cell {name}")

    await patiently(swap)
