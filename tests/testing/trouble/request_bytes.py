"""Requests as clients send them."""

import struct
from typing import Any

from tidings.kafka.apis import API_OF_KEY
from tidings.protocol.wire.codec import is_flexible
from tidings.protocol.wire.encoding import encode
from tidings.protocol.wire.schema import request_class


def frame_of(key: int, version: int, client_id: str | None, values: dict[str, Any]) -> bytes:
    """Return a request for an API, without its size."""
    module = API_OF_KEY[key].module
    size = -1 if client_id is None else len(client_id)
    head = struct.pack(">hhih", key, version, 7, size) + (client_id or "").encode()
    tags = b"\0" * is_flexible(module, version)
    return head + tags + encode(request_class(module, version), values)
