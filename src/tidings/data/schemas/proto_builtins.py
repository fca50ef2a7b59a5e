"""The built-in .proto files, which schemas may import without a reference."""

import re
from importlib import import_module

from google.protobuf.descriptor_pb2 import FileDescriptorProto

_GOOGLE = re.compile(r"google/(protobuf|type)/(\w+)\.proto")

CONFLUENT = {
    "confluent/meta.proto": """
syntax = "proto3";
package confluent;
import "google/protobuf/descriptor.proto";
message Meta {
  string doc = 1;
  map<string, string> params = 2;
  repeated string tags = 3;
  repeated Rule rules = 4;
}
message Rule { string name = 1; string doc = 2; string expr = 3; string sql = 4; }
extend google.protobuf.FileOptions { Meta file_meta = 1088; }
extend google.protobuf.MessageOptions { Meta message_meta = 1088; }
extend google.protobuf.FieldOptions { Meta field_meta = 1088; }
extend google.protobuf.EnumOptions { Meta enum_meta = 1088; }
extend google.protobuf.EnumValueOptions { Meta enum_value_meta = 1088; }
""",
    "confluent/type/decimal.proto": """
syntax = "proto3";
package confluent.type;
message Decimal { bytes value = 1; uint32 precision = 2; int32 scale = 3; }
""",
    "confluent/types/decimal.proto": """
syntax = "proto3";
import public "confluent/type/decimal.proto";
""",
    "confluent/type/variant.proto": """
syntax = "proto3";
package confluent.type;
message Variant { bytes metadata = 1; bytes value = 2; }
""",
}
"""The .proto files that serializers import, other than Google's."""


def google_file(name: str) -> FileDescriptorProto | None:
    """Load a Google .proto file from the protobuf package, or return None if it does not exist."""
    match = _GOOGLE.fullmatch(name)
    if match is None:
        return None
    try:
        module = import_module(f"google.{match[1]}.{match[2]}_pb2")
    except ImportError:
        return None
    return FileDescriptorProto.FromString(module.DESCRIPTOR.serialized_pb)
