"""`naive`: stores each key's entire log as a single value.

    lin-kv   co_<key>   committed offset
    seq-kv   <key>      [[message, offset, tag], …]: everything ever sent to the key

A send reads the list, appends its message and swaps the list back, retrying if another node was
faster. Each batch of sends has a unique tag. If the reply to a swap is lost, the tag shows whether
it succeeded, so a batch is never appended twice.

Costs, in calls (two messages each): a send takes 3 (refresh the view, read, swap), plus 3 per lost
race. Concurrent sends to one key on one node share these calls. A poll, commit or list takes 1 per
key. Sends and polls carry the whole log, so n messages cause O(n²) traffic.

What breaks it: nothing, but it is slow. Under contention only one node wins each round, and each
call transfers the whole log.
"""

import asyncio
import random
from collections.abc import Mapping, Sequence

from tidings.challenge.node.append_only_list import AppendOnlyLists
from tidings.challenge.node.committed_offsets import CommittedOffsets
from tidings.challenge.node.concurrency import Backoff
from tidings.challenge.node.design import Body, Network, Polled
from tidings.challenge.node.group_commit import GroupCommit
from tidings.challenge.node.layout import log_name
from tidings.challenge.node.polls import poll_each
from tidings.errors import TidingsError
from tidings.types import Json

Entry = tuple[Json, int, str]
"""A log entry: (message, offset, tag)."""


class Naive:
    """The `naive` design; see the module docstring."""

    def __init__(self, network: Network, rng: random.Random) -> None:
        self._rng = rng
        self._logs = AppendOnlyLists(network, rng)
        self._committed = CommittedOffsets(network, rng)
        self._sends = GroupCommit(self._append)

    async def run(self) -> None:
        """Publish sends, and keep the view of seq-kv fresh."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._sends.run())
            tasks.create_task(self._logs.run())

    async def send(self, key: str, message: Json) -> int:
        """Append a message; see `Design.send`."""
        return await self._sends.send(key, message)

    async def _append(self, key: str, messages: Sequence[Json]) -> Sequence[int]:
        name = log_name(key)
        tag = f"{self._rng.getrandbits(64):016x}"
        backoff = Backoff(self._rng)
        while True:
            try:
                log: list[Entry] = await self._logs.read_newest(name)
                done = [offset for _, offset, owner in log if owner == tag]
                if done:
                    return done
                offsets = range(len(log), len(log) + len(messages))
                entries = [(m, o, tag) for m, o in zip(messages, offsets, strict=True)]
                if await self._logs.extend(name, log, [*log, *entries]):
                    return offsets
            except TidingsError:
                pass  # If the swap succeeded anyway, the next read finds the tag.
            await backoff.pause()

    async def poll(self, offsets: Mapping[str, int]) -> Polled:
        """Return possibly stale records, starting at each offset; see `Design.poll`.

        Raises:
            Unavailable: No key could be read from seq-kv.
        """
        return await poll_each(offsets, self._poll_key)

    async def _poll_key(self, key: str, start_offset: int) -> list[tuple[int, Json]]:
        log: list[Entry] = await self._logs.poll(log_name(key))
        return [(offset, message) for message, offset, _ in log[start_offset:]]

    async def commit_offsets(self, offsets: Mapping[str, int]) -> None:
        """See `Design.commit_offsets`."""
        await self._committed.commit(offsets)

    async def list_committed_offsets(self, keys: Sequence[str]) -> dict[str, int]:
        """See `Design.list_committed_offsets`."""
        return await self._committed.list(keys)

    def handle_message(self, source: str, body: Body) -> None:
        """Ignore the message: nodes of this design do not talk to each other."""


def create(network: Network, rng: random.Random) -> Naive:
    """Return the design for one node."""
    return Naive(network, rng)
