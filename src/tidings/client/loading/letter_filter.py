"""Applies a record filter to the jobs of dead letters, instead of their stored bytes."""

from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial

from tidings.client.cluster import Cluster
from tidings.client.consumer import ConsumedRecord
from tidings.client.loading.dead_letters import SHARE_TOPIC
from tidings.client.loading.letters import Letter, letter_in, letter_runs
from tidings.client.record_filter import RecordFilter
from tidings.client.topic_search import Deferred, in_thread
from tidings.protocol.batches.columns import Finder


class LetterFilter[T]:
    """A `Filter` for `TopicSearch` and `matches_in` that keeps what `render` returns for a match.

    Only the letters of share groups can differ from their stored bytes, so all other records are
    selected as fast as by `selection` alone.
    """

    def __init__(
        self, cluster: Cluster, selection: RecordFilter, render: Callable[[Letter], T | None]
    ) -> None:
        self.selection = selection
        self._cluster = cluster
        self._render = render

    def finder(self, *, is_exact: bool) -> Finder | None:
        """See `Filter`."""
        return self.selection.finder(is_exact=is_exact, header_names=[SHARE_TOPIC])

    def keep(self, record: ConsumedRecord) -> T | Deferred[T] | None:
        """See `Filter`."""
        headers = record.fields.headers
        may_lack_job = headers and SHARE_TOPIC in dict(headers)
        if not may_lack_job and self.selection.keep(record) is None:
            return None
        letter = letter_in(record)
        if not isinstance(letter, Letter):
            return Deferred(record, self._keep_with_originals)
        return self._keep_letter(letter) if may_lack_job else self._render(letter)

    async def _keep_with_originals(
        self, records: Sequence[ConsumedRecord]
    ) -> AsyncIterator[list[T | None]]:
        async for run in letter_runs(self._cluster, records):
            yield await in_thread(partial(self._keep_letters, run))

    def _keep_letters(self, letters: Sequence[Letter]) -> list[T | None]:
        return [*map(self._keep_letter, letters)]

    def _keep_letter(self, letter: Letter) -> T | None:
        return None if self.selection.keep(letter.record) is None else self._render(letter)
