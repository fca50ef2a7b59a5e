"""Deletes what is no longer needed after letters were sent or discarded."""

from contextlib import aclosing
from itertools import batched

from kio.schema.errors import ErrorCode

from tidings.client.cluster import Cluster
from tidings.client.errors import BrokerRefused
from tidings.client.queues import queue_of_letters
from tidings.client.resending.account import LetterAccount, mark_of
from tidings.client.resending.entries import SENT
from tidings.client.resending.steps import read_letters
from tidings.client.topics import delete_records

OPEN_LETTERS_MAX = 5000
"""How many open letters of a queue's partition are searched for jobs that have gone back."""

REMOVALS_MAX = 1000
"""The number of entries that one write removes."""

_FORBIDDEN = (ErrorCode.topic_authorization_failed, ErrorCode.group_authorization_failed)


async def tidy_up(cluster: Cluster, account: LetterAccount) -> list[str]:
    """Purge a queue's letters up to the first open one, and remove the entries of deleted letters.

    Return sentences for the user.

    Raises:
        AccountForbidden: The user may not keep the account.
    """
    await account.refresh(cluster)
    notes = []
    if account.tally.destinations:
        notes = await _purge(cluster, account)
        await account.refresh(cluster)
    for keys in batched(account.expired(), REMOVALS_MAX, strict=False):
        await account.write(cluster, dict.fromkeys(keys))
    return notes


async def describe_discarding(cluster: Cluster, topic: str) -> str:
    """Say what becomes of the discarded letters of a topic."""
    loss = "deletes discarded letters, and their jobs are then lost."
    try:
        if queue := await queue_of_letters(cluster, topic):
            return f"The queue {queue} {loss}"
    except BrokerRefused as refused:
        if refused.code not in _FORBIDDEN:
            raise
        # The next sender with more rights would purge them.
        return f"You may not see whether {topic} belongs to a queue. A queue {loss}"
    return "Discarded letters stay in the topic, but later sendings leave them out."


async def _purge(cluster: Cluster, account: LetterAccount) -> list[str]:
    topic = account.topic
    try:
        if (queue := await queue_of_letters(cluster, topic)) is None:
            return []
        starts = dict(account.starts)
        found = {
            number: await _first_open(cluster, account, queue, number, end)
            for number, end in (await account.ends(cluster)).items()
            if end > starts.get(number, end)
        }
        if before := {
            number: offset for number, offset in found.items() if offset > starts[number]
        }:
            await account.check_source(cluster)
            await delete_records(cluster, topic, before)
    except BrokerRefused as refused:
        if refused.code not in _FORBIDDEN:
            raise
        return [f"If {topic} belongs to a queue, its letters stay until they are purged: {refused}"]
    return [
        f"Purged partition {number} of {topic} before offset {offset}."
        for number, offset in before.items()
    ]


async def _first_open(
    cluster: Cluster, account: LetterAccount, queue: str, number: int, end: int
) -> int:
    """Return a partition's first open letter. Record later letters whose jobs have gone back."""
    closed, first, open_count = account.tally.done(number, [queue]), end, 0
    leaders = await cluster.leaders(account.topic, partition=number)
    spans = {number: range(account.starts[number], end)}
    chunks = read_letters(cluster, account.topic, leaders, spans, {number: closed})
    async with aclosing(chunks):
        async for letters in chunks:
            twins = []
            for letter in letters:
                mark, origins = mark_of(letter), letter.failure.topics
                if account.tally.state_of(mark, queue) == SENT:
                    twins.append(letter)
                elif not account.tally.is_closed(mark, [queue, *origins]):
                    first, open_count = min(first, mark.offset), open_count + 1
            if twins:
                entry = await account.entry_for(cluster, SENT, queue, twins)
                await account.write(cluster, {account.new_key(): entry})
            if open_count >= OPEN_LETTERS_MAX:
                break
    return first
