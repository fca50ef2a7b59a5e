"""Opens a SQL session without blocking the event loop."""

import asyncio
from collections.abc import Mapping
from typing import TYPE_CHECKING

from tidings.data.sql.source import LoopReader, Source

if TYPE_CHECKING:
    from tidings.data.sql.session import Session


async def open_session(source: Source, config: Mapping[str, str] | None = None) -> "Session":
    """Open a session for a source that runs on this event loop. DuckDB is loaded in a thread."""
    loop = asyncio.get_running_loop()

    def load() -> "Session":
        from tidings.data.sql.session import Session  # noqa: PLC0415 -- slow to import

        return Session(LoopReader(source, loop), config)

    return await loop.run_in_executor(None, load)
