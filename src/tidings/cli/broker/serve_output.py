"""Reports where a broker listens, once clients can connect."""

import json
import logging
from pathlib import Path

from tidings.cli.logs import say_line
from tidings.cli.output import say
from tidings.inputs.addresses import write_address
from tidings.inputs.file_permissions import make_private
from tidings.kafka import serve as broker
from tidings.kafka.known_brokers import Address, Listener
from tidings.kafka.server.listeners import Listening
from tidings.kafka.web.guard import WebAddress
from tidings.types import Json

logger = logging.getLogger(__name__)

_KAFKA_READY_LINES = (
    '"Transitioning from RECOVERY to RUNNING"',
    '"[KafkaServer id=1] started (kafka.server.KafkaServer)"',
    '"Kafka Server started"',
)
"""Kafka's log messages that mean that clients can connect. Testcontainers accepts any id."""


def prepare_files(ready_file: Path | None, ready: broker.Ready) -> None:
    """Restrict the validated data folder to its owner, and write the ready file."""
    if isinstance(ready.place, Path):
        make_private(ready.place)
    if ready_file is not None:
        _write_ready_file(ready_file, ready)


def report_ready(log_format: str, ready: broker.Ready, *, is_container: bool = False) -> None:
    """Print the broker's addresses."""
    _SAY_READY[log_format](ready)
    if is_container:
        logger.info("Ready; for Testcontainers, which waits for: %s", ", ".join(_KAFKA_READY_LINES))


def _write_ready_file(file: Path, ready: broker.Ready) -> None:
    """Write the ready file atomically, so that readers never see partial content."""
    document = {
        "listeners": [_describe(listening) for listening in ready.listening],
        **_service_urls(ready),
    }
    try:
        partial_file = file.with_name(f"{file.name}.partial")
        partial_file.write_text(json.dumps(document) + "\n", encoding="utf-8")
        partial_file.replace(file)
    except OSError as error:
        # Keep serving. Any process that waits for the file will time out.
        logger.warning("cannot write --ready-file %s: %s", file, error.strerror)


def _service_urls(ready: broker.Ready) -> dict[str, Json]:
    return {name.lower().replace(" ", "_"): _url(address) for name, address in ready.parts.items()}


def _describe(listening: Listening) -> Json:
    return {
        "name": listening.advertised.name,
        "address": _text(listening.address),
        "advertised": _text(listening.advertised),
        "protocol": listening.settings.protocol.value,
    }


def _say_ready_in_text(ready: broker.Ready) -> None:
    say(_welcome(ready))
    if ready.metrics is not None:
        say(f"Metrics are at {_url(ready.metrics)}/metrics")
    for name, address in ready.parts.items():
        say(f"The {name} is at {_url(address)}")


def _say_ready_in_json(ready: broker.Ready) -> None:
    main = ready.listening[0]
    fields: dict[str, Json] = {
        "version": ready.version,
        "address": _text(main.address),
        "advertised": _text(main.advertised),
        "listeners": [
            _describe(listening) for listening in ready.listening if listening.advertised.name
        ],
        "metrics": None if ready.metrics is None else f"{_url(ready.metrics)}/metrics",
        **_service_urls(ready),
        "data": None,
        "stores": None,
    }
    match ready.place:
        case Path():
            fields["data"] = str(ready.place.absolute())
        case None:
            pass
        case stores:
            fields["stores"] = str(stores)
    say_line(_welcome(ready), fields)


_SAY_READY = {"text": _say_ready_in_text, "json": _say_ready_in_json}


def _welcome(ready: broker.Ready) -> str:
    match ready.place:
        case None:
            location = "memory, and lost when it stops"
        case Path():
            location = str(ready.place.absolute())
        case stores:
            location = str(stores)
    listeners = "".join(f"{_listener(listening)}; " for listening in ready.listening)
    return f"Tidings {ready.version} listens {listeners}all data is in {location}"


def _listener(listening: Listening) -> str:
    name, address, advertised = (
        listening.advertised.name,
        _text(listening.address),
        _text(listening.advertised),
    )
    text = f"as {name} on {address}" if name else f"on {address}"
    return (
        text
        if advertised == address
        else f"{text}; clients {'there ' if name else ''}connect to {advertised}"
    )


def _text(address: Address | Listener) -> str:
    return write_address(address.host, address.port)


def _url(address: WebAddress) -> str:
    scheme = "https" if address.is_encrypted else "http"
    return f"{scheme}://{write_address(address.host, address.port)}"
