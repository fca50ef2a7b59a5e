"""The limits of a page that others have to know."""

CONNECTIONS_MAX = 250
"""The most connections of a page. If more come, those that wait longest for nothing are closed."""

UPLOAD_BYTES_MAX = 32 * 1024 * 1024
"""The largest file that the console accepts."""

BODY_BYTES_MAX = 1024 * 1024
"""The largest body of a request, unless an application wants more."""
