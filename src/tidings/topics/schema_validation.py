"""Schema ID validation: refuses records whose schema is not registered for their topic.

Like Confluent and Redpanda, this checks the id and its subject, and does not decode the record.
This module is imported only when a topic with validation is written.
"""

import asyncio
from collections.abc import Sequence
from functools import partial
from itertools import islice

from kio.schema.errors import ErrorCode

from tidings.data.schemas.catalog import Catalog
from tidings.data.schemas.decoding import Decoder, schema_header
from tidings.data.schemas.lookup import Origin, unqualified
from tidings.data.schemas.topic_records import TOPIC, SchemaVersion
from tidings.engine.log import Log
from tidings.engine.read.batches import RecordBatch
from tidings.errors import TidingsError
from tidings.inputs.topic_configs import RECORD_NAME, TOPIC_NAME, SchemaRule
from tidings.protocol.batches.record_batch import RecordError, Refusal, read_header
from tidings.protocol.batches.records import RecordFields, decode_batch
from tidings.system import extras
from tidings.topics.aborted import committed_of
from tidings.topics.workers import Workers
from tidings.types import Offset, TopicPartition

ERRORS_MAX = 10
"""The number of invalid records that a refusal describes."""

FETCH_BYTES_MAX = 1024 * 1024
"""The most bytes of the registry's topic that are read at once."""

_SCHEMAS = TopicPartition(TOPIC, 0)


class SchemaValidator:
    """Checks batches against the schemas in a log's registry topic, in the order of the calls."""

    def __init__(self, log: Log, workers: Workers) -> None:
        self._log = log
        self._workers = workers
        # Worker threads use the catalog, so only one call may run at a time.
        self._lock = asyncio.Lock()
        self._decoder = Decoder(Catalog())
        self._topic_id = b""
        self._next = 0

    async def refusal(self, topic: str, rules: Sequence[SchemaRule], data: bytes) -> Refusal | None:
        """Return why a well-formed batch is refused, or None if all of its records are valid."""
        if topic == TOPIC:  # A default for all topics must not stop the registry itself.
            return None
        check = partial(self._errors, topic, rules, data)
        async with self._lock:
            try:
                await self._read_new()
                errors = await self._workers.run(check)
                if errors:
                    # Another broker may just have registered the schema.
                    await self._log.barrier()
                    await self._read_new()
                    errors = await self._workers.run(check)
            except TidingsError as error:
                # Every client retries after this code, and none ends its transaction.
                return Refusal(ErrorCode.not_enough_replicas, f"cannot read the schemas: {error}")
        if not errors:
            return None
        text = f"record {errors[0].place} of the batch: {errors[0].text}"
        return Refusal(ErrorCode.invalid_record, text, errors)

    async def _read_new(self) -> None:
        """Apply the committed records of the registry's topic that this broker knows of."""
        while True:
            state = self._log.state
            topic = state.topics.get(TOPIC)
            topic_id = b"" if topic is None else topic.topic_id
            if topic_id != self._topic_id:
                self._decoder, self._topic_id, self._next = Decoder(Catalog()), topic_id, 0
            if topic is None:
                return
            start = max(self._next, state.log_start_offset(_SCHEMAS))
            if start >= state.stable_offset(_SCHEMAS):
                return
            fetched = await self._log.fetch(_SCHEMAS, Offset(start), FETCH_BYTES_MAX)
            if not (batches := committed_of(self._log, _SCHEMAS, fetched)):
                return
            await self._workers.run(partial(self._apply, batches))
            self._next = batches[-1].last_offset + 1

    def _apply(self, batches: Sequence[RecordBatch]) -> None:
        for batch in batches:
            if batch.data and not read_header(batch.data).is_control:
                for _, fields in decode_batch(batch.data):
                    self._decoder.catalog.apply(fields.key, fields.value)

    def _errors(self, topic: str, rules: Sequence[SchemaRule], data: bytes) -> list[RecordError]:
        errors = (
            RecordError(place, f"its {rule.part} {problem}")
            for place, (_, fields) in enumerate(decode_batch(data))
            for rule in rules
            if (problem := self._problem(topic, rule, fields))
        )
        return list(islice(errors, ERRORS_MAX))

    def _problem(self, topic: str, rule: SchemaRule, fields: RecordFields) -> str:
        """Return what is wrong with a key or value; an empty string if it is valid or null."""
        data = fields.key if rule.part == "key" else fields.value
        if data is None:
            return ""
        origin = Origin(topic, rule.part)
        unframed = self._decoder.unframe(origin, data, schema_header(fields.headers, rule.part))
        if unframed is None:
            return "does not begin with the id of a registered schema, which the topic requires"
        schema, payload = unframed[0].schema, unframed[1]
        subject = origin.subject
        if rule.strategy != TOPIC_NAME:
            try:
                name = self._record_name(schema, payload)
            except ImportError:
                return f"cannot be checked: {extras.REGISTRY.missing_message(rule.strategy)}"
            if not name:
                return f"has the schema id {schema.id}, which has no record name for it"
            subject = name if rule.strategy == RECORD_NAME else f"{topic}-{name}"
        # Soft-deleted versions count, because running producers keep their ids.
        versions = self._decoder.catalog.same_content(schema)
        if any(unqualified(version.subject) == subject for version in versions):
            return ""
        return f"has the schema id {schema.id}, which is not registered under the subject {subject}"

    def _record_name(self, schema: SchemaVersion, payload: bytes) -> str:
        parsed = self._decoder.parsed(schema)
        try:
            return parsed.record_type(payload).name if parsed else ""
        except ValueError, LookupError:  # The payload names a type that the schema lacks.
            return ""
