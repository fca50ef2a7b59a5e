"""Keeps the partitions of a consumer together while they share the blocks of a remote store.

With many partitions, each has a batch in only some of the blobs. Their next batches then lie in far
more blocks than the cache holds, and each block would be read again for the partitions that reach
it later. So a consumer loads only the oldest of these blocks. Its *horizon* is the append time at
which they end, and a partition whose next batch lies beyond the horizon waits for the others.
"""

import math
from collections.abc import Sequence
from operator import itemgetter
from typing import Final

from tidings.core.entry import InBlob
from tidings.engine.read.blob_cache import BlobCache
from tidings.engine.read.remote.streams import RemoteStream
from tidings.engine.read.streams import now_s

DEFERRED_S_MAX: Final = 2.0
DEFERRED_FETCHES_MAX: Final = 32
"""A partition that has waited for both is read anyway, because the others may be far behind."""


def set_horizon(streams: Sequence[RemoteStream], cache: BlobCache, block_count: int) -> None:
    """Limit the streams of one consumer and topic to the oldest blocks that they need next."""
    waiting = [
        (entry.appended_ms, entry.where, stream)
        for stream in streams
        for entry in stream.entries[:1]
        if isinstance(entry.where, InBlob)
    ]
    waiting.sort(key=itemgetter(0))
    horizon_ms, blocks = math.inf, dict[tuple[str, int], None]()
    for appended_ms, where, _ in waiting:
        blocks[cache.block_of(where)] = None
        if len(blocks) >= block_count:
            horizon_ms = appended_ms
            break
    for stream in streams:
        stream.horizon_ms = horizon_ms
    overdue_s = now_s() - DEFERRED_S_MAX
    for appended_ms, _, stream in waiting:
        stream.deferred_count = stream.deferred_count + 1 if appended_ms > horizon_ms else 0
        if stream.deferred_count > DEFERRED_FETCHES_MAX and stream.used_s < overdue_s:
            stream.horizon_ms = math.inf
