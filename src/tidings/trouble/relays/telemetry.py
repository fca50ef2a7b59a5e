"""Recognizes the requests for traces, metrics, logs and service discovery.

Telemetry libraries lose data in a crash by design. So these requests do not count as results, and
no faults are injected into them.
"""

import re

from tidings.trouble.relays.addresses import Dependency
from tidings.trouble.relays.http_traffic import HttpRequest

_PATHS = re.compile(
    r"/api/v[12]/spans$"  # Zipkin
    r"|/loki/api/v1/push$|/api/prom/push$"
    r"|/eureka/+(?:v2/)?apps(?:/|$)"
    r"|^/v1/agent/(?:service|check)/"  # Consul
    r"|^/metrics/job/"  # Prometheus's Pushgateway
)

_OTLP_PATH = re.compile(r"/v1/(?:traces|metrics|logs)$")
_OTLP_JSON = re.compile(rb'(?i)\s*\{\s*"resource_?(?:spans|metrics|logs)"')
_OTLP_GRPC = re.compile(rb"/opentelemetry\.proto\.collector\.|\x16telemetry\.sdk\.language\x12")
_OTLP_GRPC_PORT = 4317

_HTTP2_PREFACE = b"PRI * HTTP/2"


def is_telemetry(request: HttpRequest) -> bool:
    """Whether a request has the protocol of a collector or a service registry."""
    path = request.target.partition("?")[0]
    media_type = dict(request.headers).get("content-type", b"")
    if path == "/api/traces":  # Jaeger
        return b"thrift" in media_type
    if _OTLP_PATH.search(path):  # Any API may have such a path.
        return b"protobuf" in media_type or bool(_OTLP_JSON.match(request.body))
    return bool(_PATHS.search(path))


def is_grpc_collector(dependency: Dependency, first: bytes, latest: bytes) -> bool:
    """Whether a connection carries OpenTelemetry over gRPC, judging by its first and latest chunks.

    The port counts too, because gRPC may compress all recognizable text.
    """
    port = _OTLP_GRPC_PORT
    has_port = dependency.port == port or dependency.variable.endswith(f"_{port}")
    return first.startswith(_HTTP2_PREFACE) and (has_port or bool(_OTLP_GRPC.search(latest)))
