"""Opens a SQL session without blocking the event loop."""

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING

from tidings.data.sql.source import LoopReader, Source

if TYPE_CHECKING:
    from tidings.data.sql.session import QuerySession


async def open_session(source: Source, config: Mapping[str, str] | None = None) -> QuerySession:
    """Open a session for a source that runs on this event loop. DuckDB is loaded in a thread."""
    loop = asyncio.get_running_loop()

    def load() -> QuerySession:
        from tidings.data.sql.session import QuerySession  # noqa: PLC0415 -- slow to import

        return QuerySession(LoopReader(source, loop), config)

    return await loop.run_in_executor(None, load)
