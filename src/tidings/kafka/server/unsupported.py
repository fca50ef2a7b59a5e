"""Builds the error for an unsupported API or version, naming the client and the setting to change.

Kafka's protocol has no response for such a request: the client sees only a closed connection. The
broker's log is therefore the only place where the user can learn the cause.
"""

from tidings.errors import InvalidRequest
from tidings.kafka.apis import API_OF_KEY
from tidings.protocol.wire.codec import Prefix, read_client_id

CLIENT_ID_CHARACTERS_MAX = 100
"""Longer client ids are truncated in the message."""

_SETTINGS = {
    "sarama": "Sarama's Config.Version",
    "kafka-python": "kafka-python's api_version",
    "aiokafka": "aiokafka's api_version",
    "rdkafka": "librdkafka's broker.version.fallback",
    "kgo": "franz-go's MaxVersions",
}
"""Maps a client library's default client id prefix to its setting that pins the Kafka version."""


class UnsupportedRequest(InvalidRequest):
    """A request for an API, or an API version, that this broker does not support."""


def unsupported_request(prefix: Prefix, frame: bytes | memoryview) -> UnsupportedRequest:
    """Return the error for a request whose API or version is not in the table."""
    client_id = read_client_id(frame)[:CLIENT_ID_CHARACTERS_MAX]
    client = f"client {client_id!r}" if client_id else "a client without an id"
    request = f"{client} sent {_api_name(prefix.api_key)}"
    api = API_OF_KEY.get(prefix.api_key)
    if api is None:
        return UnsupportedRequest(f"{request}, which this broker does not support")
    settings = [setting for name, setting in _SETTINGS.items() if client_id.startswith(name)]
    setting = " or ".join(settings or _SETTINGS.values())
    remedy = (
        f"Upgrade the client, or set {setting} to Kafka 1.0 or later"
        if prefix.api_version < api.lowest
        else f"Set {setting} to an older Kafka version"
    )
    return UnsupportedRequest(
        f"{request} v{prefix.api_version}, but this broker supports v{api.lowest} to "
        f"v{api.highest}. {remedy}"
    )


def _api_name(key: int) -> str:
    # Imported late, because the index is large and needed only here.
    from kio.schema.index import api_key_map  # noqa: PLC0415

    module = api_key_map.get(key)
    if module is None:
        return f"API {key}"
    return "".join(word.capitalize() for word in module.split("_"))
