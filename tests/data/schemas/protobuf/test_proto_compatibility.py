"""Protobuf compatibility, with the Protobuf library as the reference reader."""

from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool
from google.protobuf.message_factory import GetMessageClass
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.support.sweeps import sample
from tidings.data.schemas.protobuf.compatibility import incompatibilities

VALUES = dict.fromkeys(
    [
        "int32",
        "int64",
        "uint32",
        "uint64",
        "bool",
        "sint32",
        "sint64",
        "fixed32",
        "fixed64",
        "sfixed32",
        "sfixed64",
    ],
    1,
) | {"string": "a", "bytes": b"a", "double": 1.0, "float": 1.0}

rarely = st.sampled_from([False, False, False, True])

fields = st.fixed_dictionaries(
    {
        "type": st.sampled_from(sorted(VALUES)),
        "is_repeated": rarely,
        "is_in_oneof": rarely,
    }
)
messages = st.dictionaries(st.integers(1, 3), fields, min_size=1)


@st.composite
def pairs(draw):
    """Draw the fields of a writer and a reader, keyed by field number."""
    writer, added = draw(messages), draw(messages)
    retained = {
        number: field | {"is_in_oneof": draw(st.booleans())}
        for number, field in writer.items()
        if not draw(rarely)
    }
    return writer, added | retained


def file_descriptor(message):
    file = FileDescriptorProto(name="m.proto", syntax="proto3")
    descriptor = file.message_type.add(name="M")
    for number, field in message.items():
        field_descriptor = descriptor.field.add(
            name=f"f{number}",
            number=number,
            type=FieldDescriptorProto.Type.Value("TYPE_" + field["type"].upper()),
            label=3 if field["is_repeated"] else 1,
        )
        if field["is_in_oneof"] and not field["is_repeated"]:
            field_descriptor.oneof_index = 0
    if any(field_descriptor.HasField("oneof_index") for field_descriptor in descriptor.field):
        descriptor.oneof_decl.add(name="one")
    return file


def message_class(file):
    pool = DescriptorPool()
    pool.AddSerializedFile(file.SerializeToString())
    return GetMessageClass(pool.FindMessageTypeByName("M"))


def normalize(value):
    """Return a comparable value. A singular field keeps only the last of repeated values."""
    if not isinstance(value, str | bytes | int | float):
        value = value[-1] if len(value) else None
    return value.encode() if isinstance(value, str) else value


@settings(max_examples=sample(125, sweep=500))
@given(pairs(), st.data())
def test_compatible_protobuf_reader_decodes_every_shared_field(pair, data):
    writer, reader = (file_descriptor(message) for message in pair)
    if incompatibilities(reader, writer, [], []):
        return
    written = message_class(writer)()
    for number, field in pair[0].items():
        if not data.draw(rarely):
            value = VALUES[field["type"]]
            if field["is_repeated"]:
                getattr(written, f"f{number}").extend([value, value])
            else:
                setattr(written, f"f{number}", value)
    read = message_class(reader).FromString(written.SerializeToString())
    for number in pair[0].keys() & pair[1].keys():
        sent, received = (
            normalize(getattr(instance, f"f{number}")) for instance in (written, read)
        )
        assert (sent or 0) == (received or 0), pair
