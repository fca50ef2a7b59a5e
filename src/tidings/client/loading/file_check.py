"""Applies the guard of a load to its files, before anything is sent."""

import asyncio
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from tidings.client.loading.guard import Guard
from tidings.client.loading.loader import Loader
from tidings.client.loading.outgoing import Outgoing, Survey
from tidings.client.loading.retention import Fill


class SurveyedFile(NamedTuple):
    """A file whose records are valid. They come with their final partitions and headers."""

    unit: str
    """See `Loader`."""
    survey: Survey
    examples: Sequence[Outgoing] | None
    """The records that stand for all others, as in `Survey`, or None if there are no such."""
    read: Callable[[], Iterable[Sequence[Outgoing]]]
    """Yields the chunks. It may block."""


async def check_files(loader: Loader, guard: Guard, files: Sequence[SurveyedFile]) -> None:
    """Raise InvalidRequest if the load of these files would stop, or would exceed retention.bytes.

    The files are read again only if their surveys leave a doubt.
    """
    guard.stop_time()
    limit = (await guard.retention()).size_bytes_max
    may_overflow = limit is not None and sum(file.survey.bytes_max for file in files) > limit
    if not may_overflow and await _are_examples_harmless(loader, guard, files):
        return

    def chunks() -> Iterator[Sequence[Outgoing]]:
        for file in files:
            loader.unit = file.unit
            yield from file.read()

    in_thread = partial(asyncio.get_running_loop().run_in_executor, None)
    unsent, fill = loader.unsent(chunks()), Fill(loader.partition_of, loader.partition_count)
    while (chunk := await in_thread(next, unsent, None)) is not None:
        await loader.prepare(chunk)
        await in_thread(loader.check_all, chunk)
        if may_overflow:
            await in_thread(fill.add, chunk)
    guard.check_fill(fill)


async def _are_examples_harmless(
    loader: Loader, guard: Guard, files: Sequence[SurveyedFile]
) -> bool:
    for file in files:
        if file.examples is None:
            return False
        await loader.prepare(file.examples)
        if guard.reads_contents or any(map(guard.objection, file.examples)):
            return False
    return True
