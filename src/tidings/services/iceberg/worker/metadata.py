"""A table's metadata: Iceberg's JSON, format version 2.

Only brokers write it. Adding a snapshot expires old snapshots, and removes the schemas that only
the expired snapshots used.
"""

from collections.abc import Mapping
from functools import cached_property
from typing import Any
from uuid import UUID

import msgspec
from pyiceberg.schema import Schema

SNAPSHOTS_MAX = 100
SNAPSHOT_MS_MAX = 24 * 60 * 60 * 1000
"""The maximum number and age of retained snapshots."""

TOTALS = ("total-records", "total-files-size", "total-data-files")

NO_SNAPSHOT = -1

Json = dict[str, Any]


class Metadata:
    """The mutable metadata of a table."""

    def __init__(self, fields: Json) -> None:
        """Use `decode` or `new` to create one."""
        self._fields = fields

    @classmethod
    def new(cls, topic: str, topic_id: bytes, location: str, now_ms: int) -> Metadata:
        """Return the metadata of a table without columns."""
        return cls(
            {
                "format-version": 2,
                "table-uuid": str(UUID(bytes=topic_id)),
                "location": location,
                "last-sequence-number": 0,
                "last-updated-ms": now_ms,
                "last-column-id": 0,
                "schemas": [],
                "current-schema-id": 0,
                "partition-specs": [{"spec-id": 0, "fields": []}],
                "default-spec-id": 0,
                "last-partition-id": 999,
                "sort-orders": [{"order-id": 0, "fields": []}],
                "default-sort-order-id": 0,
                "properties": {"tidings.topic": topic, "write.parquet.compression-codec": "zstd"},
                "current-snapshot-id": NO_SNAPSHOT,
                "snapshots": [],
                "snapshot-log": [],
                "metadata-log": [],
                "refs": {},
            }
        )

    @classmethod
    def decode(cls, data: bytes) -> Metadata:
        """Parse the contents of a metadata file."""
        return cls(msgspec.json.decode(data))

    def encode(self) -> bytes:
        """Return the contents of a metadata file."""
        return msgspec.json.encode(self._fields)

    @property
    def location(self) -> str:
        """The folder of the table's files."""
        return str(self._fields["location"])

    @property
    def properties(self) -> dict[str, str]:
        """The table's properties."""
        properties: dict[str, str] = self._fields["properties"]
        return properties

    @cached_property
    def schema(self) -> Schema | None:
        """The current schema, or None if none has been set yet."""
        current = self._fields["current-schema-id"]
        matches = [schema for schema in self._fields["schemas"] if schema["schema-id"] == current]
        return Schema.model_validate(matches[0]) if matches else None

    @property
    def last_column_id(self) -> int:
        """The highest field id ever assigned."""
        return int(self._fields["last-column-id"])

    @property
    def next_sequence(self) -> int:
        """The sequence number of the next snapshot."""
        return int(self._fields["last-sequence-number"]) + 1

    @property
    def snapshot(self) -> Json | None:
        """The current snapshot, if there is one."""
        current = self._fields["current-snapshot-id"]
        matches = [
            snapshot for snapshot in self._fields["snapshots"] if snapshot["snapshot-id"] == current
        ]
        return matches[0] if matches else None

    @property
    def manifest_lists(self) -> list[str]:
        """The address of each snapshot's manifest list."""
        return [snapshot["manifest-list"] for snapshot in self._fields["snapshots"]]

    def total(self, name: str) -> int:
        """Return one of the `TOTALS` from the current snapshot's summary."""
        snapshot = self.snapshot
        return int(snapshot["summary"][name]) if snapshot else 0

    def set_schema(self, schema: Schema, last_column_id: int) -> None:
        """Set the current schema, assigning a new schema id if it has changed."""
        if schema != self.schema:
            schemas = self._fields["schemas"]
            schema_id = 1 + max((existing["schema-id"] for existing in schemas), default=-1)
            schemas.append(msgspec.json.decode(schema.model_dump_json()) | {"schema-id": schema_id})
            self._fields["current-schema-id"] = schema_id
            self.__dict__.pop("schema")
        self._fields["last-column-id"] = last_column_id

    def add_snapshot(
        self, snapshot_id: int, manifest_list: str, summary: Mapping[str, str], now_ms: int
    ) -> None:
        """Add a snapshot, make it current, and expire old snapshots."""
        before = self.snapshot
        # Readers expect timestamps that never decrease.
        now_ms = max(now_ms, self._fields["last-updated-ms"])
        snapshot = {
            "snapshot-id": snapshot_id,
            "sequence-number": self.next_sequence,
            "timestamp-ms": now_ms,
            "manifest-list": manifest_list,
            "summary": dict(summary),
            "schema-id": self._fields["current-schema-id"],
        }
        if before is not None:
            snapshot["parent-snapshot-id"] = before["snapshot-id"]
        kept = [
            entry
            for entry in self._fields["snapshots"][1 - SNAPSHOTS_MAX :]
            if entry["timestamp-ms"] > now_ms - SNAPSHOT_MS_MAX
        ]
        kept.append(snapshot)
        ids = {entry["snapshot-id"]: None for entry in kept}
        log = [entry for entry in self._fields["snapshot-log"] if entry["snapshot-id"] in ids]
        log.append({"snapshot-id": snapshot_id, "timestamp-ms": now_ms})
        schemas = {entry["schema-id"]: None for entry in kept}
        # Tables can share a location, so a query engine would mistake other tables' files for
        # orphans.
        self.properties["gc.enabled"] = "false"
        self._fields |= {
            "last-sequence-number": snapshot["sequence-number"],
            "last-updated-ms": now_ms,
            "current-snapshot-id": snapshot_id,
            "snapshots": kept,
            "snapshot-log": log,
            "schemas": [
                entry for entry in self._fields["schemas"] if entry["schema-id"] in schemas
            ],
            "refs": {"main": {"snapshot-id": snapshot_id, "type": "branch"}},
        }
