"""Recognizes the workers of Kafka Connect, and asks them for the state of their connectors."""

import http.client
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from urllib.parse import quote

import msgspec

from tidings.trouble.compose.gateway import HOST
from tidings.trouble.compose.model import Definition

RESPONSE_TIMEOUT_S = 5.0

RESPONSE_BYTES_MAX = 16 * 1024 * 1024

_DEFAULT_PORT = "8083"

_TOPIC_VARIABLE = re.compile("(?:CONNECT_)?(?:CONFIG|OFFSET|STATUS)_STORAGE_TOPIC")


class State(msgspec.Struct):
    """The state of a connector or a task."""

    state: str = "UNASSIGNED"
    trace: str = ""

    @property
    def is_starting(self) -> bool:
        """Whether the connector or task has neither run nor failed yet."""
        return self.state in ("UNASSIGNED", "RESTARTING")


class _Status(msgspec.Struct):
    connector: State
    tasks: list[State]


def connect_topics(services: Sequence[Definition]) -> list[str]:
    """Return the topics in which the workers among some services keep their state."""
    variables = (variable for service in services for variable in service.environment.items())
    return sorted({value for name, value in variables if _TOPIC_VARIABLE.fullmatch(name)})


def api_port(service: Definition, ports: Sequence[int]) -> int | None:
    """Return the port of Kafka Connect's REST API; None if the service is not a worker."""
    variables = service.environment
    wanted = variables.get("CONNECT_REST_PORT") or variables.get("REST_PORT") or _DEFAULT_PORT
    is_worker = connect_topics([service]) or "connect-distributed" in service.command
    return next((port for port in ports if is_worker and str(port) == wanted), None)


def connector_states(local_port: int) -> dict[str, list[State]] | None:
    """Return the states of each connector's tasks; None if the worker cannot tell yet."""
    try:
        names = msgspec.json.decode(_get(local_port, ""), type=list[str])
        return {name: _states(local_port, name) for name in names}
    except OSError, http.client.HTTPException, msgspec.DecodeError:
        return None


def describe_problems(worker: str, connectors: Mapping[str, Sequence[State]]) -> Iterator[str]:
    """Yield a message if a worker has no connector, and one for each connector not running."""
    if not connectors:
        yield f"{worker} started without a connector. If it needs one, register it with --setup."
    for name, states in connectors.items():
        for entry in [entry for entry in states if entry.state != "RUNNING"][:1]:
            cause = entry.trace.partition("\n")[0]
            yield f"The connector {name} is {entry.state}. {cause}".strip()


def _states(local_port: int, name: str) -> list[State]:
    status = msgspec.json.decode(_get(local_port, f"/{quote(name, safe='')}/status"), type=_Status)
    return (
        (status.tasks or [State()]) if status.connector.state == "RUNNING" else [status.connector]
    )


def _get(local_port: int, path: str) -> bytes:
    with closing(http.client.HTTPConnection(HOST, local_port, RESPONSE_TIMEOUT_S)) as client:
        client.request("GET", f"/connectors{path}")
        with client.getresponse() as response:
            return response.read(RESPONSE_BYTES_MAX)
