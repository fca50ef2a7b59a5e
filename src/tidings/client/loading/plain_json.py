"""Finds the keys and values that are plain JSON, although their topic has a registered schema.

A consumer's deserializer fails on such a record, and stays before it. Data that is not JSON passes:
it is serialized already, or broken on purpose.
"""

from collections.abc import Collection, Mapping

from tidings.client.loading.outgoing import Outgoing
from tidings.client.record_lines import is_json
from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import schema_header
from tidings.data.schemas.lookup import Origin, origins_of, own_subject
from tidings.inputs.record_formats import FORMATS_CONFIG, SCHEMA, parse_formats


class SchemaRule:
    """The subjects of one topic."""

    def __init__(
        self,
        topic: str,
        catalog: Catalog,
        configs: Mapping[str, str],
        serialized: Collection[str],
    ) -> None:
        """`serialized` are the parts that the load serializes in all of its records."""
        formats = parse_formats(configs.get(FORMATS_CONFIG, ""))
        self.subjects = {
            part: subject
            for part, origin in origins_of(topic, formats).items()
            if part not in serialized and (subject := _subject_of(catalog, origin))
        }
        """By `key` and `value`."""
        self._serializes_values = "value" in serialized

    def plain_part(self, record: Outgoing) -> str | None:
        """Return `key` or `value` if that part lacks its schema."""
        key, value = record.key, record.value
        if "value" in self.subjects and _is_plain(record, "value", value):
            return "value"
        if "key" in self.subjects and key and key[0] and not schema_header(record.headers, "key"):
            # A string loses its quotes as a key, so only the value shows that the input is JSON.
            is_from_json = self._serializes_values or _is_plain(record, "value", value)
            if is_from_json or _is_plain(record, "key", key):
                return "key"
        return None


def _is_plain(record: Outgoing, part: str, data: bytes | None) -> bool:
    if part in record.decoded:
        return True
    return data is not None and is_json(data) and not schema_header(record.headers, part)


def _subject_of(catalog: Catalog, origin: Origin) -> str | None:
    """Return the subject of a part, unless the topic's `record.formats` lets it look like JSON."""
    subject = own_subject(catalog, origin)
    versions = catalog.live(subject)
    if not versions:
        return None
    if origin.format is None:
        return subject
    is_binary = origin.format.name == SCHEMA and versions[-1].schema_type != "JSON"
    return subject if is_binary and origin.part == "value" else None
