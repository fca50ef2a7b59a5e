"""Committed offsets in lin-kv, stored as `co_<key>`. All designs but `journal` use this."""

import random
from collections.abc import Mapping, Sequence

from tidings.challenge.node.concurrency import Backoff, for_each
from tidings.challenge.node.design import Network
from tidings.challenge.node.layout import committed_name
from tidings.challenge.node.lru_cache import LruCache
from tidings.errors import Indeterminate, TidingsError
from tidings.stores.maelstrom_kv import KeyValue

CALL_TIMEOUT_S = 2.0
"""The timeout of one call to a service."""

KNOWN_KEYS_MAX = 65_536
"""Maximum number of keys whose committed offset is cached to save a read."""


class CommittedOffsets:
    """Commits and lists offsets.

    A commit takes one call if no other node has committed since this node's last commit.
    """

    def __init__(self, network: Network, rng: random.Random) -> None:
        self._kv = KeyValue(network, "lin-kv", timeout_s=CALL_TIMEOUT_S)
        self._rng = rng
        # The last values seen in lin-kv. They only grow, so each is a lower bound.
        self._known: LruCache[str, int] = LruCache(KNOWN_KEYS_MAX)

    async def commit(self, offsets: Mapping[str, int]) -> None:
        """Advance each key's committed offset to the given value, unless it is already higher.

        Raises:
            Indeterminate: Some keys may not have been committed.
        """
        failures: list[TidingsError] = []

        async def commit_one(item: tuple[str, int]) -> None:
            try:
                await self._raise_to(*item)
            except TidingsError as failure:
                failures.append(failure)

        await for_each(offsets.items(), commit_one)
        if failures:
            raise Indeterminate(f"{len(failures)} keys may be uncommitted: {failures[0]}")

    async def _raise_to(self, key: str, offset: int) -> None:
        backoff = Backoff(self._rng)
        known = self._known.get(key)
        while known is None or known < offset:
            if await self._swap(key, known, offset):
                known = offset
                break
            await backoff.pause()
            known = await self._kv.read(committed_name(key))
        self._known.put(key, known)

    async def _swap(self, key: str, cached: int | None, offset: int) -> bool:
        try:
            return await self._kv.compare_and_swap(
                committed_name(key), cached, offset, create=cached is None
            )
        except Indeterminate:
            return False  # The next read reveals whether it succeeded.

    async def list(self, keys: Sequence[str]) -> dict[str, int]:
        """Return the committed offset of each key that has one, read from lin-kv.

        Raises:
            Indeterminate: A read timed out. Nothing was changed.
            Unavailable: lin-kv returned an error.
        """
        offsets: dict[str, int] = {}
        failures: list[TidingsError] = []

        async def read_one(key: str) -> None:
            try:
                offset = await self._kv.read(committed_name(key))
            except TidingsError as failure:
                failures.append(failure)
                return
            if offset is not None:
                offsets[key] = offset

        await for_each(dict.fromkeys(keys), read_one)
        if failures:
            raise failures[0]
        return offsets
