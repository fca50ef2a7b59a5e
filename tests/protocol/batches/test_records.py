"""Record encoding and decoding, checked against client libraries in both directions."""

from contextlib import suppress
from importlib import import_module
from unittest.mock import patch

from hypothesis import given
from hypothesis import strategies as st

from tidings.errors import InvalidRequest
from tidings.protocol.batches import records as records_module
from tidings.protocol.batches.record_batch import BatchHeader, Compression, check
from tidings.protocol.batches.records import RecordFields, decode_batch, encode_batch

MemoryRecords = import_module("kafka.record").MemoryRecords

FIELDS = st.builds(
    RecordFields,
    st.integers(0, 2**50),
    st.none() | st.binary(max_size=20),
    st.none() | st.binary(max_size=20),
    st.lists(st.tuples(st.text(max_size=5), st.none() | st.binary(max_size=5)), max_size=3).map(
        tuple
    ),
)


@given(st.lists(FIELDS, min_size=1, max_size=20), st.sampled_from(Compression))
def test_records_round_trip(records: list[RecordFields], compression: Compression) -> None:
    data = encode_batch(records, compression)
    header = check(data, produce_version=13, size_bytes_max=len(data))
    assert isinstance(header, BatchHeader), header
    assert header.max_timestamp_ms == max(record.timestamp_ms for record in records)
    assert [decoded.fields for decoded in decode_batch(data)] == records
    assert [decoded.offset_delta for decoded in decode_batch(data)] == list(range(len(records)))


@given(st.lists(FIELDS, min_size=1, max_size=5), st.sampled_from(Compression))
def test_kafka_python_decodes_encoded_batch(
    records: list[RecordFields], compression: Compression
) -> None:
    batch = MemoryRecords(encode_batch(records, compression)).next_batch()
    assert [
        RecordFields(record.timestamp, record.key, record.value, tuple(record.headers))
        for record in batch
    ] == records


def test_lz4_blocks_are_independent_as_java_requires() -> None:
    data = encode_batch([RecordFields(0, None, b"x" * 200_000, ())], Compression.LZ4)
    frame = data[61:]
    assert frame[:4] == bytes.fromhex("04224d18")
    assert frame[4] & 0x20


@given(st.data())
def test_c_and_python_decoders_agree_on_corrupt_batches(data: st.DataObject) -> None:
    intact = encode_batch([RecordFields(0, b"key", b"value", (("h", b"v"),))] * 3, Compression.NONE)
    position = data.draw(st.integers(61, len(intact) - 1))
    changed = intact[:position] + bytes([data.draw(st.integers(0, 255))]) + intact[position + 1 :]
    changed = changed[: data.draw(st.integers(61, len(intact)))]
    with suppress(InvalidRequest):
        list(decode_batch(changed))
    assert decoders_agree(changed)


def decoders_agree(data: bytes, first_delta: int = 0) -> bool:
    """Return whether the C and Python decoders give the same records and the same error."""
    results = []
    compiled = records_module._decode_fast
    for decode in (compiled, records_module._not_compiled):
        decoded: list[object] = []
        with patch.object(records_module, "_decode_fast", decode):
            try:
                decoded.extend(decode_batch(data, first_delta))
            except InvalidRequest as error:
                decoded.append(str(error))
        results.append(decoded)
    return results[0] == results[1]


@given(st.lists(FIELDS, min_size=1, max_size=20), st.integers(0, 25))
def test_c_and_python_decoders_agree_on_valid_batches(
    records: list[RecordFields], first_delta: int
) -> None:
    assert decoders_agree(encode_batch(records, Compression.NONE), first_delta)


def test_c_decoder_is_used_when_available() -> None:
    try:
        compiled = import_module("tidings.protocol.batches._walk")
    except ImportError:
        compiled = None
    # An outdated build of the extension lacks this function.
    is_compiled = hasattr(compiled, "decode_records")
    assert is_compiled == (records_module._decode_fast is not records_module._not_compiled)
