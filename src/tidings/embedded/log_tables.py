"""The Iceberg tables of a log, for queries; see `tidings.data.sql.source`."""

from tidings.core.table_documents import FOLDER, newest_table, reserved_name
from tidings.data.sql.source import TableFiles
from tidings.engine.log import Log
from tidings.ports import BlobStore

TABLE_BYTES_MAX = 2 * 1024**3
"""A query gets whole files. With a larger table, the topic is read."""

PART_BYTES = 1024 * 1024
"""So much of a file is read at once."""


class LogTables:
    """Reads the files that the brokers have written."""

    def __init__(self, log: Log, blobs: BlobStore) -> None:
        self._log = log
        self._blobs = blobs

    async def table(self, topic: str) -> TableFiles | None:
        """See `Tables`."""
        state = self._log.state
        found = newest_table(state, topic)
        if found is None or found.data_files is None or found.size_bytes > TABLE_BYTES_MAX:
            return None
        if "compact" in state.topics[topic].configs.get("cleanup.policy", ""):
            # The table has the records that compaction removed.
            return None
        return TableFiles(
            found.topic_id.hex(), dict(enumerate(found.offsets)), list(found.data_files)
        )

    async def file(self, topic: str, name: str, position: int) -> bytes | None:
        """See `Tables`."""
        state = self._log.state
        known = state.topics.get(topic)
        origin = name.removeprefix(FOLDER).rpartition("/")[0]
        if known is None or reserved_name(known.topic_id, origin) not in state.shared.by_name:
            return None
        return await self._blobs.get_range(name, position, PART_BYTES)
