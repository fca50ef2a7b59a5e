"""Looks up what a guard must know about the topic of a load."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from kio.schema.errors import ErrorCode

from tidings.client.cluster import RETRY_PAUSE_S, Cluster, with_retries
from tidings.client.loading.key_placement import Placement, placement_of
from tidings.client.producer import Retries
from tidings.client.topics import all_configs
from tidings.data.schemas.topic_records import TOPIC
from tidings.errors import Unavailable

if TYPE_CHECKING:
    from tidings.data.schemas.catalog import Catalog

_NO_REGISTRY = (
    ErrorCode.unknown_topic_or_partition,
    ErrorCode.topic_authorization_failed,
    ErrorCode.invalid_topic_exception,
)
"""The cluster has no topic with schemas, hides it from this user, or forbids its name."""


class Target:
    """An existing topic that gets records. Its lookups raise the errors of any other request."""

    def __init__(
        self,
        cluster: Cluster,
        name: str,
        leaders: Mapping[int, int],
        retries: Retries | None = None,
        catalog: Catalog | None = None,
    ) -> None:
        """With `retries`, nothing else may use `cluster` during a lookup.

        A caller that has just read the registered schemas passes their `catalog`.
        """
        self.name = name
        self.partition_count = len(leaders)
        self.commands = cluster.commands
        self._cluster = cluster
        self._leaders = leaders
        self._retries = retries
        self._catalog = catalog
        self._configs: Mapping[str, str] | None = None
        self._has_configs = False

    async def configs(self) -> Mapping[str, str] | None:
        """Return the topic's configs, or None if the user may not describe them."""
        if not self._has_configs:
            describe = partial(all_configs, self._cluster, self.name)
            # In Kafka, the broker that is asked may not know a new topic yet.
            is_new = [ErrorCode.unknown_topic_or_partition]
            described = await self._ask(partial(with_retries, describe, is_new))
            if described is not None:
                self._configs = {c.name: c.value for c in described if c.value is not None}
            self._has_configs = True
        return self._configs

    async def is_compacted(self) -> bool | None:
        """Return whether the topic is compacted, or None if the user may not know."""
        configs = await self.configs()
        return None if configs is None else "compact" in configs.get("cleanup.policy", "")

    async def placement(self) -> Placement:
        """Sample the topic's keys."""
        return await self._read(partial(placement_of, self._cluster, self.name, self._leaders))

    async def catalog(self) -> Catalog | None:
        """Return at least the topic's schemas, or None if the user can read no registry."""
        if self._catalog is None and await self._has_registry():
            from tidings.client.schema_topic import SchemaTopic  # noqa: PLC0415 -- slow to import

            schemas = SchemaTopic(f"{self.name}-")
            await self._read(partial(schemas.read_new, self._cluster))
            self._catalog = schemas.catalog
        return self._catalog

    async def _has_registry(self) -> bool:
        (described,) = (await self._ask(partial(self._cluster.metadata, [TOPIC]))).topics
        return described.error_code not in _NO_REGISTRY

    async def _read[T](self, request: Callable[[], Awaitable[T]]) -> T:
        """Fetch records, and let no quota for consumers hold up the load's next request."""
        result = await self._ask(request)
        if self._cluster.is_throttled:
            await self._ask(self._cluster.reconnect)
        return result

    async def _ask[T](self, request: Callable[[], Awaitable[T]]) -> T:
        """Make a request. With retries, get through a broker restart as the producer does."""
        if self._retries is None:
            return await request()
        loop, (timeout_s, notify) = asyncio.get_running_loop(), self._retries
        until_s = None
        while True:
            try:
                # The broker may have closed the connections of a quiet pipe.
                if until_s is not None or not self._cluster.is_open:
                    await self._cluster.reconnect()
                return await request()
            except Unavailable as error:
                if until_s is None and timeout_s:
                    until_s = loop.time() + timeout_s
                    notify(f"{error}. Retrying for {timeout_s:g} s.")
                if until_s is None or loop.time() > until_s:
                    raise
            await asyncio.sleep(RETRY_PAUSE_S)
