"""HTTP limits that other packages depend on."""

CONNECTIONS_MAX = 250
"""The maximum number of connections per service.

When it is exceeded, the connection that has been idle longest is closed.
"""

UPLOAD_BYTES_MAX = 32 * 1024 * 1024
"""The largest file that the console accepts."""

BODY_BYTES_MAX = 1024 * 1024
"""The default limit for a request body."""

ELEMENTS_MAX = 1_000_000
"""The most commas and opening brackets in JSON that a schema serializes, which parses it whole."""

TOO_MANY_ELEMENTS = f"it has too many commas and brackets (limit: {ELEMENTS_MAX})"


def has_too_many_elements(document: bytes) -> bool:
    """Return whether JSON exceeds `ELEMENTS_MAX`. Each element takes about 150 bytes if parsed."""
    return len(document) > ELEMENTS_MAX and sum(map(document.count, b",[{")) > ELEMENTS_MAX
