"""The brokers that an operator chose for a partition.

Any broker serves any partition, and the stores keep the copies. An assignment moves the clients:
the first of the brokers that is alive is their leader. All brokers share the assignments.
"""

from collections.abc import Mapping, Sequence
from functools import lru_cache

import msgspec

from tidings.core.topics import Topic
from tidings.engine.log import Log
from tidings.errors import Conflict, Unavailable

DOCUMENTS = "assignment/"
"""How the names of the documents begin that hold the assignments of a topic, by its id."""

ATTEMPTS_MAX = 10
"""How often a change is tried while others change assignments of the same topic."""

_CACHED_MAX = 10_000

Assigned = Mapping[int, Sequence[int]]
"""Node ids by partition."""

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(dict[int, list[int]]).decode


@lru_cache(_CACHED_MAX)
def _read(content: bytes) -> Assigned:
    return _decode(content)


class Assignments:
    """The assignments of all topics."""

    def __init__(self, log: Log) -> None:
        self._log = log

    def of(self, topic: Topic) -> Assigned:
        """Return the assignments of a topic; partitions that are missing have none."""
        shared = self._log.state.shared.by_name
        # Most clusters have no assignment at all.
        document = shared.get(_name(topic)) if shared else None
        return {} if document is None else _read(document.content)

    async def assign(self, topic: Topic, changes: Assigned) -> None:
        """Assign some partitions of a topic, and leave the others.

        Raises:
            TidingsError: That cannot be saved.
        """
        name = _name(topic)
        for _ in range(ATTEMPTS_MAX):
            document = self._log.state.shared.by_name.get(name)
            content = _encode(dict(sorted({**self.of(topic), **changes}.items())))
            known = {name: document.version if document else 0}
            try:
                await self._log.save_documents({name: content}, versions=known)
            except Conflict:
                await self._log.barrier()
                continue
            return
        raise Unavailable("the assignments of this topic keep changing; try again")

    async def forget(self, topic: Topic) -> None:
        """Remove what is stored for a topic that was deleted.

        Raises:
            TidingsError: That cannot be saved. It does no harm, and takes a little room.
        """
        if self.of(topic):
            await self._log.save_documents({_name(topic): None})


def _name(topic: Topic) -> str:
    return DOCUMENTS + topic.topic_id.hex()
