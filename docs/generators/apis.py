"""Generates docs/reference/kafka-support.md from the API table. Run by `make docs`."""

from tidings.kafka.apis import APIS, Api, advertised
from tidings.kafka.security.rights import NEEDED

_BEFORE = """\
# APIs

`make docs` writes this page from the table in `src/tidings/kafka/apis.py`, which also answers
ApiVersions and dispatches requests. With ACLs, a client needs the
[rights](../guides/acls.md) that concern its request.

The highest versions are those of Apache Kafka 4.4. The
lowest include versions that Kafka 4 removed and [older clients](clients.md) still send.

| API | key | versions | rights |
|---|---|---|---|
"""

_AFTER = """
A request with any other API or version closes the connection, as in Apache Kafka, and the broker
logs a warning with the client id and the client setting to change. The exception is ApiVersions,
which responds to an unknown version with its supported range.

{advertised_only}
"""


def page() -> str:
    """Return the page."""
    advertised_only = " ".join(
        f"ApiVersions also lists {_name(api)} {_range(advertised(api), api.lowest - 1)}, which are"
        " not supported. Some clients disable features if they are not listed."
        for api in APIS
        if advertised(api) < api.lowest
    )
    return (
        _BEFORE
        + "".join(_row(api) for api in APIS)
        + _AFTER.format(advertised_only=advertised_only)
    )


def _row(api: Api) -> str:
    rights = ", ".join(map(str, NEEDED[api.module]))
    return f"| {_name(api)} | {api.key} | {_range(api.lowest, api.highest)} | {rights} |\n"


def _name(api: Api) -> str:
    return "".join(word.capitalize() for word in api.module.split("_"))


def _range(lowest: int, highest: int) -> str:
    return str(lowest) if lowest == highest else f"{lowest} to {highest}"
