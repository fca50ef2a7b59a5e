"""A least-recently-used cache."""

from collections import OrderedDict
from itertools import islice


class LruCache[Key, Value]:
    """Evicts the least recently used item when it holds more than `count_max`."""

    def __init__(self, count_max: int) -> None:
        self._count_max = count_max
        self._items: OrderedDict[Key, Value] = OrderedDict()

    def __len__(self) -> int:
        return len(self._items)

    def get(self, key: Key) -> Value | None:
        """Return the value of `key`, or None when it is not cached."""
        value = self._items.get(key)
        if value is not None:
            self._items.move_to_end(key)
        return value

    def put(self, key: Key, value: Value) -> None:
        """Cache `value` under `key`."""
        self._items[key] = value
        self._items.move_to_end(key)
        if len(self._items) > self._count_max:
            self._items.popitem(last=False)

    def newest(self, count: int) -> list[tuple[Key, Value]]:
        """Return the `count` most recently used items, the newest first."""
        return list(islice(reversed(self._items.items()), count))
