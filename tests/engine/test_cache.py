"""The loading cache: bounded, with LRU eviction and one concurrent load per key."""

import asyncio
from collections.abc import Awaitable, Callable

import pytest

from tidings.engine.cache import LoadingCache
from tidings.errors import Unavailable


class Source:
    """A loader that blocks until released, then returns the uppercased key with size 1."""

    def __init__(self) -> None:
        self.loads: list[str] = []
        self.released = asyncio.Event()
        self.failures: list[Exception] = []

    async def load(self, key: str) -> tuple[str, int]:
        self.loads.append(key)
        await self.released.wait()
        if self.failures:
            raise self.failures.pop()
        return key.upper(), 1


def run(scenario: Callable[[Source, LoadingCache[str, str]], Awaitable[None]]) -> None:
    async def main() -> None:
        source = Source()
        await scenario(source, LoadingCache(source.load, 3))

    asyncio.run(main())


async def settle() -> None:
    """Yield to the event loop until all other tasks are blocked."""
    for _ in range(10):
        await asyncio.sleep(0)


def cache_without_loader() -> LoadingCache[str, str]:
    async def load(key: str) -> tuple[str, int]:
        raise AssertionError(key)

    return LoadingCache(load, 3)


def cached_keys(cache: LoadingCache[str, str]) -> list[str]:
    return [key for key in "abcdef" if cache.get(key) is not None]


def test_put_evicts_least_recently_used_when_full() -> None:
    cache = cache_without_loader()
    for key in "abc":
        cache.put(key, key, 1)
    assert cache.get("a") == "a"
    cache.put("d", "d", 1)
    assert cached_keys(cache) == ["a", "c", "d"]
    assert cache.size == 3


def test_put_of_large_value_evicts_several_entries() -> None:
    cache = cache_without_loader()
    for key in "abc":
        cache.put(key, key, 1)
    cache.put("d", "d", 2)
    assert cached_keys(cache) == ["c", "d"]
    assert cache.size == 3


def test_oversized_value_is_cached_alone_until_the_next_put() -> None:
    cache = cache_without_loader()
    cache.put("a", "a", 1)
    cache.put("b", "b", 10)
    assert cached_keys(cache) == ["b"]
    cache.put("c", "c", 1)
    assert cached_keys(cache) == ["c"]
    assert cache.size == 1


def test_put_of_cached_key_replaces_value_and_size() -> None:
    cache = cache_without_loader()
    cache.put("a", "old", 3)
    cache.put("a", "new", 1)
    cache.put("b", "b", 2)
    assert cache.get("a") == "new"
    assert cache.size == 3


def test_put_of_cached_key_marks_it_recently_used() -> None:
    cache = cache_without_loader()
    for key in "abcad":
        cache.put(key, key, 1)
    assert cached_keys(cache) == ["a", "c", "d"]


def test_get_of_an_unknown_key_returns_none() -> None:
    assert cache_without_loader().get("a") is None


def test_fetch_hit_skips_loader_and_marks_key_recently_used() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        for key in "abc":
            cache.put(key, key, 1)
        assert await cache.fetch("a") == "a"
        cache.put("d", "d", 1)
        assert cached_keys(cache) == ["a", "c", "d"]
        assert source.loads == []

    run(scenario)


def test_fetch_miss_loads_and_caches_value() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        source.released.set()
        assert await cache.fetch("a") == "A"
        assert await cache.fetch("a") == "A"
        assert source.loads == ["a"]
        assert cache.size == 1

    run(scenario)


def test_concurrent_fetches_of_one_key_share_one_load() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        async with asyncio.TaskGroup() as tasks:
            fetches = [tasks.create_task(cache.fetch("a")) for _ in range(3)]
            await settle()
            source.released.set()
        assert [fetch.result() for fetch in fetches] == ["A", "A", "A"]
        assert source.loads == ["a"]

    run(scenario)


def test_different_keys_load_concurrently() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        async with asyncio.TaskGroup() as tasks:
            for key in "ab":
                tasks.create_task(cache.fetch(key))
            await settle()
            assert source.loads == ["a", "b"]
            source.released.set()

    run(scenario)


def test_failed_load_fails_all_waiters_and_is_not_cached() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        source.failures.append(Unavailable("away"))
        failed = 0

        async def fetch() -> None:
            nonlocal failed
            with pytest.raises(Unavailable, match="away"):
                await cache.fetch("a")
            failed += 1

        async with asyncio.TaskGroup() as tasks:
            for _ in range(3):
                tasks.create_task(fetch())
            await settle()
            source.released.set()
        assert failed == 3
        assert source.loads == ["a"]
        assert await cache.fetch("a") == "A"

    run(scenario)


def test_waiter_takes_over_a_cancelled_load() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        async with asyncio.TaskGroup() as tasks:
            loader = tasks.create_task(cache.fetch("a"))
            waiters = [tasks.create_task(cache.fetch("a")) for _ in range(2)]
            await settle()
            loader.cancel()
            await settle()
            assert source.loads == ["a", "a"]
            source.released.set()
        assert loader.cancelled()
        assert [waiter.result() for waiter in waiters] == ["A", "A"]
        assert source.loads == ["a", "a"]

    run(scenario)


def test_cancelled_waiter_does_not_disturb_the_load() -> None:
    async def scenario(source: Source, cache: LoadingCache[str, str]) -> None:
        async with asyncio.TaskGroup() as tasks:
            loader = tasks.create_task(cache.fetch("a"))
            waiter = tasks.create_task(cache.fetch("a"))
            await settle()
            waiter.cancel()
            await settle()
            source.released.set()
        assert loader.result() == "A"
        assert source.loads == ["a"]

    run(scenario)
