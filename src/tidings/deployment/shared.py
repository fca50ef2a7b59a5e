"""Opens a cluster's shared stores, given their URLs."""

import re
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from random import Random, SystemRandom
from typing import Protocol
from urllib.parse import urlsplit

from tidings.core.pages import IN_SEGMENTS, PageFormat
from tidings.deployment.admission import Admission
from tidings.deployment.identity import Identity, read_or_make_identity
from tidings.deployment.location import ClusterLocation, without_credentials
from tidings.deployment.ownership import CLAIM_CELL, StorePair
from tidings.deployment.waiting import PAUSE_S, wait_for_stores
from tidings.engine.retries import Retries
from tidings.engine.settings import KIB, MIB, Settings
from tidings.errors import InvalidRequest, Unavailable
from tidings.ports import BlobStore, OrderStore
from tidings.protocol.erasure import StoreKind
from tidings.stores.transfer import CELL, decode_cell
from tidings.system import extras
from tidings.types import Slot

ETCD = ("etcd", "etcds")
POSTGRES = ("postgres", "postgresql")
OBJECTS = ("s3", "s3a", "gs", "az", "adl", "azure", "abfs", "abfss", "https")
"""The URL schemes of the supported stores."""

_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*(?=://)")

ENGINE = Settings(
    linger_s=0.003,
    gossip_interval_s=0.02,
    gossip_waiting_s=1.0,
    gossip_blob_bytes_max=1024 * KIB,
    spreads_submissions=True,
    index_entries_max=50_000,
    submission_bytes_max=128 * KIB,
    submission_blob_bytes_max=8 * MIB,
    spill_bytes_max=8 * MIB,
    queued_bytes_max=128 * MIB,
    uploads_max=32,
    hedges_uploads=True,
    hedges_barriers=True,
    read_ahead_share=0.75,
    has_remote_blobs=True,
)
"""Engine settings for remote stores.

Calls to these stores take several milliseconds, so a short linger costs little. Records move to
blobs early, because etcd keeps all writes until a compaction and holds only a few GiB, and
PostgreSQL would write records twice. A blob of up to 8 MiB takes a single request to S3.
"""

LINGER_ON_POSTGRES_S = 0.002
"""The linger time on PostgreSQL, which has a lower latency than etcd."""


class OnEntry(Protocol):
    """A callback for a filled journal slot. It receives the slot's entry, if known."""

    def __call__(self, slot: Slot, entry: bytes | None, /) -> None:
        """Handle a filled slot."""


class FollowedOrderStore(OrderStore, Protocol):
    """An order store that notifies a callback when journal slots are filled."""

    async def follow(self, on_entry: OnEntry) -> None:
        """Call `on_entry` for filled slots until cancelled. Some slots may be skipped."""


@dataclass(frozen=True, slots=True)
class SharedStorage:
    """A cluster's shared stores and its identity."""

    order: FollowedOrderStore
    admission: Admission
    identity: Identity
    engine: Settings
    kinds: tuple[StoreKind, ...]

    @property
    def blobs(self) -> BlobStore:
        """See `Storage`."""
        return self.admission.blobs

    @property
    def cluster_id(self) -> str:
        """See `Storage`."""
        return self.identity.cluster_id


@asynccontextmanager
async def open_shared(
    order_url: str,
    blobs_url: str,
    advertised: tuple[str, int] | None = None,
    on_wait: Callable[[str], None] | None = None,
    before_creation: Callable[[], object] = lambda: None,
) -> AsyncIterator[SharedStorage]:
    """Open the order store and the blob store, creating them if needed.

    If a store is unavailable, wait for it. `on_wait` gets the reason after each attempt.
    `advertised` is the address of the broker. `before_creation` may refuse the start of a new
    cluster while the stores are still empty.

    Raises:
        InvalidRequest: A URL is not supported, or its library is not installed.
        WrongBlobStore: The blob store is not this cluster's.
        AccessDenied: A store rejects this broker's credentials.
        Corrupt: A store holds damaged data.
    """
    check_urls(order_url, blobs_url)
    location = ClusterLocation(order=order_url, blobs=blobs_url)

    async def open_both() -> tuple[FollowedOrderStore, BlobStore, AsyncExitStack]:
        async with AsyncExitStack() as stack:
            return *await open_stores(stack, order_url, blobs_url), stack.pop_all()

    async def attempt() -> SharedStorage:
        if await order.read_cell(CLAIM_CELL) is None and not decode_cell(
            await order.read_cell(CELL)
        ):
            before_creation()
        return await admit(order, blobs, location, SystemRandom(), advertised=advertised)

    # The stores stay open between attempts, because a slow connection outlasts its first call.
    order, blobs, open_stack = await wait_for_stores(open_both, on_wait)
    async with open_stack:
        yield await wait_for_stores(attempt, on_wait)


async def admit(
    order: FollowedOrderStore,
    blobs: BlobStore,
    location: ClusterLocation,
    rng: Random,
    *,
    advertised: tuple[str, int] | None = None,
    page_format: PageFormat = IN_SEGMENTS,
) -> SharedStorage:
    """Make one attempt to admit a broker to open stores. `rng` must be cryptographically secure.

    Raises:
        Unavailable: A store did not respond, or the broker must wait.
        WrongBlobStore, AccessDenied, Corrupt: See `open_shared`.
    """
    identity = await read_or_make_identity(order, rng)
    stores = StorePair.at(order, blobs, identity.cluster_id, location)
    admission = Admission(stores, rng, advertised=advertised, page_format=page_format)
    await admission.start()
    # Until the blob store is claimed, `tidings copy` may take the stores for empty.
    if await read_or_make_identity(order, rng) != identity:
        raise Unavailable("`tidings copy` has filled these stores meanwhile")
    kinds = tuple(dict.fromkeys(map(_kind_of, (location.order, location.blobs))))
    return SharedStorage(order, admission, identity, engine_on(location.order), kinds)


def _kind_of(url: str) -> StoreKind:
    scheme = _scheme(url)
    return "postgres" if scheme in POSTGRES else "etcd" if scheme in ETCD else "bucket"


def engine_on(order_url: str) -> Settings:
    """Return the engine settings that suit the order store at this URL."""
    if _scheme(order_url) in POSTGRES:
        return replace(ENGINE, linger_s=LINGER_ON_POSTGRES_S)
    return ENGINE


def check_urls(order_url: str, blobs_url: str) -> None:
    """Validate the URLs of the order store and the blob store.

    Raises:
        InvalidRequest: A URL is invalid; the message says how to fix it.
    """
    order, blobs = _scheme(order_url), _scheme(blobs_url)
    if order not in (*ETCD, *POSTGRES):
        raise InvalidRequest(
            f"{_called(order)} is not an order store. "
            "Use etcd://HOST:PORT,… or postgres://HOST/DATABASE."
        )
    if blobs not in (*OBJECTS, *POSTGRES):
        raise InvalidRequest(
            f"{_called(blobs)} is not a blob store. Use s3://BUCKET/PATH, gs://…, az://… or "
            "postgres://HOST/DATABASE."
        )


def _called(scheme: str) -> str:
    return f"{scheme}:" if scheme else "A value without ://"


def _scheme(url: str) -> str:
    """Return a URL's scheme, or an empty string. No error quotes the URL's credentials."""
    match = _SCHEME.match(url)
    if match is None:
        return ""
    hosts = without_credentials(url).partition("://")[2].partition("/")[0]
    try:
        # Hosts are checked one by one, because newer versions of Python refuse several in brackets.
        for host in hosts.split(","):
            urlsplit(f"//{host}")
    except ValueError:
        raise InvalidRequest(
            "The URL of a store is malformed: its host is invalid. Only an IPv6 address may be in "
            "brackets."
        ) from None
    return match[0].lower()


async def open_stores(
    stack: AsyncExitStack, order_url: str, blobs_url: str
) -> tuple[FollowedOrderStore, BlobStore]:
    """Open the order store and the blob store, and register them with `stack` for cleanup.

    Raises:
        Unavailable: A store did not respond.
        InvalidRequest, AccessDenied, Corrupt: See `open_shared`.
    """
    if _scheme(order_url) in ETCD:
        order = await _open_etcd(stack, order_url)
        return order, await _open_blobs(stack, blobs_url)
    is_joint = blobs_url == order_url
    order, blobs = await _open_postgres(
        stack, order_url, has_blobs=is_joint, is_order_only=_scheme(blobs_url) not in POSTGRES
    )
    return order, blobs if is_joint else await _open_blobs(stack, blobs_url)


async def _open_blobs(stack: AsyncExitStack, url: str) -> BlobStore:
    if _scheme(url) in POSTGRES:
        _, blobs = await _open_postgres(stack, url)
        return blobs
    extras.S3.require("Object storage")
    from tidings.stores.s3 import open_s3  # noqa: PLC0415 -- an extra

    retries = Retries(Settings(blob_timeout_s=PAUSE_S), Random())
    return await retries.call(lambda: stack.enter_async_context(open_s3(url)))


async def _open_etcd(stack: AsyncExitStack, url: str) -> FollowedOrderStore:
    extras.ETCD.require("etcd")
    from tidings.stores.etcd import open_etcd  # noqa: PLC0415 -- an extra

    return await stack.enter_async_context(open_etcd(url))


async def _open_postgres(
    stack: AsyncExitStack, url: str, *, has_blobs: bool = False, is_order_only: bool = False
) -> tuple[FollowedOrderStore, BlobStore]:
    extras.POSTGRES.require("PostgreSQL")
    from tidings.stores.postgres import open_postgres  # noqa: PLC0415 -- an extra

    stores = await stack.enter_async_context(
        open_postgres(url, Random(), has_blobs=has_blobs, is_order_only=is_order_only)
    )
    return stores.order, stores.blobs
