"""HTTP limits that other packages depend on."""

CONNECTIONS_MAX = 250
"""The maximum number of connections per service.

When it is exceeded, the connection that has been idle longest is closed.
"""

UPLOAD_BYTES_MAX = 32 * 1024 * 1024
"""The largest file that the console accepts."""

BODY_BYTES_MAX = 1024 * 1024
"""The default limit for a request body."""
