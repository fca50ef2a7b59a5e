"""Size-bounded LRU caches: a plain cache, and a cache that loads missing values."""

import asyncio
from collections import OrderedDict
from collections.abc import Awaitable, Callable, Hashable


class _Loading:
    """A load in progress, shared by all callers that wait for it."""

    def __init__(self) -> None:
        # Set when the load has succeeded, failed or been cancelled.
        self.ended = asyncio.Event()
        self.failure: Exception | None = None


class Cache[K: Hashable, V]:
    """Keeps the most recently used values, up to a total size.

    The newest value is always kept, even if it alone exceeds the limit.
    """

    def __init__(self, size_max: int) -> None:
        """`size_max` is the maximum total size."""
        self._size_max = size_max
        self.size = 0
        self._held: OrderedDict[K, tuple[V, int]] = OrderedDict()

    def put(self, key: K, value: V, size: int) -> None:
        """Store a value, evicting the least recently used ones if necessary."""
        replaced = self._held.pop(key, None)
        self.size += size - (replaced[1] if replaced else 0)
        self._held[key] = (value, size)
        while self.size > self._size_max and len(self._held) > 1:
            self.size -= self._held.popitem(last=False)[1][1]

    def drop(self, key: K) -> None:
        """Remove a value from the cache."""
        dropped = self._held.pop(key, None)
        self.size -= dropped[1] if dropped else 0

    def get(self, key: K) -> V | None:
        """Return a value, or None if it is not in the cache."""
        cached = self._held.get(key)
        if cached is None:
            return None
        self._held.move_to_end(key)
        return cached[0]


class LoadingCache[K: Hashable, V](Cache[K, V]):
    """A cache that loads missing values. Concurrent requests for a key share a single load."""

    def __init__(self, load: Callable[..., Awaitable[tuple[V, int]]], size_max: int) -> None:
        """`load` returns a key's value and its size; `size_max` is the maximum total size."""
        super().__init__(size_max)
        self._load = load
        # Loads in progress.
        self._loading: dict[K, _Loading] = {}

    async def fetch(self, key: K, *arguments: object) -> V:
        """Return a value. If it is missing, call `load` with the key and `arguments` first.

        Raises:
            Exception: The load failed; all waiting callers get its error. If the loading caller is
                cancelled, another caller takes over.
        """
        while True:
            cached = self._held.get(key)
            if cached is not None:
                self._held.move_to_end(key)
                return cached[0]
            loading = self._loading.get(key)
            if loading is None:
                return await self._load_and_hold(key, arguments)
            await loading.ended.wait()
            if loading.failure is not None:
                raise loading.failure

    async def _load_and_hold(self, key: K, arguments: tuple[object, ...]) -> V:
        loading = self._loading[key] = _Loading()
        try:
            value, size = await self._load(key, *arguments)
        except Exception as error:
            loading.failure = error
            raise
        finally:
            del self._loading[key]
            loading.ended.set()
        self.put(key, value, size)
        return value
