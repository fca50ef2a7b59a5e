"""Mutated requests to the broker's HTTP services never cause status 500 or a broken response.

Each request is a valid one with a few parts replaced. Set REQUEST_SEEDS=50 for a longer run.
"""

import http.client
import json
import os
import re
import subprocess
import sys
from contextlib import closing
from random import Random
from urllib.parse import quote

import pytest

from tidings.services.console.application import console_application
from tidings.services.registry.routes import ROUTES
from tidings.services.rest_proxy.application import proxy_application

pytestmark = pytest.mark.real

SEEDS = int(os.environ.get("REQUEST_SEEDS", "1"))
REQUESTS_PER_ROUTE = 8

EDGE_CASE_STRINGS = [
    *("", " ", "0", "1", "-1", "1.5", "²", "true", "NaN", "Infinity", "latest", "a/b", "..", "%"),
    *("\0", "\r\n", "é€😀", "\ud800", "'", '"', "[", "(", "x" * 300, "x" * 40_000),
    *(str(2**31), str(2**63), "9" * 30, "1e999", "0001-01-01", "9999-12-31T23:59-23:00"),
]
EDGE_CASE_VALUES = [
    None,
    True,
    0,
    -1,
    1,
    2**31,
    2**63 - 1,
    2**64,
    -(2**63),
    10**400,
    1.5,
    [],
    {},
    [[]],
]

AVRO = {
    "type": "record",
    "name": "R",
    "fields": [
        {"name": "a", "type": "double", "default": "NaN"},
        {"name": "b", "type": ["null", {"type": "enum", "name": "E", "symbols": ["X"]}]},
        {"name": "c", "type": {"type": "bytes", "logicalType": "decimal", "precision": 4}},
        {"name": "d", "type": {"type": "array", "items": "float"}, "default": [1]},
        {"name": "e", "type": {"type": "long", "logicalType": "timestamp-millis"}, "default": 1},
    ],
}
AVRO_VALUE = {"a": 1.5, "b": {"E": "X"}, "c": "\x01", "d": [2], "e": "2026-01-01T00:00Z"}
JSON_SCHEMA = {
    "type": "object",
    "properties": {"a": {"type": "number", "multipleOf": 2}, "b": {"$ref": "#"}},
    "required": ["a"],
}
PARTITION = {"topic": "news", "partition": 0}
OFFSET = {**PARTITION, "offset": 0, "metadata": ""}


class Embedded(dict):
    """A JSON document that is sent as a string inside the body, like a schema."""


BODIES = {
    "schema_registry": {
        "config": [{"compatibility": "NONE", "normalize": True}],
        "mode": [{"mode": "READWRITE"}],
        "": [
            {"schema": Embedded(AVRO), "metadata": {"properties": {"a": "b"}}, "id": -1},
            {"schema": Embedded(JSON_SCHEMA), "schemaType": "JSON", "references": []},
        ],
    },
    "rest_proxy": {
        "subscription": [{"topics": ["news"]}, {"topic_pattern": "n.*"}],
        "assignments|positions/": [{"partitions": [PARTITION]}],
        "positions": [{"offsets": [OFFSET]}, {"timestamps": [{**PARTITION, "timestamp": 1}]}],
        "offsets": [{"offsets": [OFFSET]}, {"partitions": [OFFSET]}, {"partitions": [PARTITION]}],
        "consumers": [{"name": "two", "format": "avro", "fetch.min.bytes": "1"}],
        "": [
            {"records": [{"key": "a2V5", "value": "a2V5", "partition": 0}]},
            {"records": [{"value": AVRO_VALUE}], "value_schema": Embedded(AVRO)},
            {"records": [{"value": {"a": 2}}], "value_schema": Embedded(JSON_SCHEMA)},
            {"records": [{"value": AVRO_VALUE}], "value_schema_id": 1},
        ],
    },
    "console": {
        "records": [
            {"key": {"text": "k"}, "value": {"base64": "a2V5"}, "headers": [["h", {"text": "1"}]]},
            {"value": {"text": Embedded(AVRO_VALUE), "subject": "news-value", "version": 1}},
        ],
        "resend": [
            {"partition": 0, "spans": [[0, 1]], "sending": "a", "again": True},
            {
                "partition": 0,
                "spans": [[0, 0]],
                "sending": "b",
                "again": True,
                "edited": {"partition": 0},
                "copies": ["key"],
            },
        ],
        "discard": [{"partition": 0, "spans": [[1, 1]], "sending": "c"}],
        "upload": [[{"id": 1}, AVRO_VALUE]],
        "topics/": [{"partitions": 2, "configs": {"retention.ms": "1d"}}],
        "topics": [{"name": "new", "partitions": 1, "replicas": 1, "configs": {}, "is_try": True}],
        "group": [{"to": "offset", "value": 0, "topic": "news", "partition": 0, "is_try": False}],
        "acls": [[{"principal": "a", "operations": ["read"], "resource": "topic", "name": "n"}]],
        "users": [{"name": "ann", "password": "secret"}],
        "quotas": [{"clients": {"user": "ann"}, "limits": {"producer_byte_rate": "1MiB"}}],
        "": [{"log.retention.ms": "7d"}],
    },
}
QUERIES = {
    "schema_registry": {"deleted": "true", "verbose": "true", "format": "resolved", "limit": "1"},
    "rest_proxy": {"offset": "0", "timestamp": "0", "max_bytes": "10"},
    "console": {
        **dict.fromkeys(("from", "count", "offset", "time", "before", "partition"), "0"),
        **dict.fromkeys(("id", "find", "key", "sort", "topic", "types", "columns"), "g"),
        "filter": "value.a > 1",
        "time_zone": "UTC",
        "rest": "0:0-1",
        "to": "news",
        "resume_at": "0:0-1",
        "download": "key",
        "name": "a.csv",
        "format": "json",
        "encoding": "utf-8",
        "subject": "news-value",
    },
    "iceberg_catalog": {"parent": "a", "X-Amz-Signature": "a", "X-Amz-Date": "a"},
    "metrics": {"a": "b"},
}
HEADERS = ("Accept", "Authorization", "Content-Type", "Forwarded", "Host", "Range", "Cookie")
FORMATS = ("json", "binary", "avro", "avro", "jsonschema", "protobuf")
PARAMETERS = {
    "topic": "news",
    "table": "news",
    "namespace": "kafka",
    "subject": "news-value",
    "group": "g",
    "instance": "one",
    "end": "end",
    "version": "1",
    "id": "1",
    "path": "a/b",
}


def routes_of(application) -> list[tuple[str, str]]:
    return [
        (method, route.path)
        for route in application.routes
        for method in sorted(getattr(route, "methods", None) or {"GET"})
        # SQL routes are skipped because each query starts a process.
        if method != "HEAD" and not route.path.startswith("/api/sql")
    ]


def routes(service: str) -> list[tuple[str, str]]:
    tables = "/v1/namespaces/{namespace}/tables"
    catalog = ["/v1/config", "/v1/namespaces", tables, tables + "/{table}", "/{path}/{path}"]
    return {
        "schema_registry": [(method, f"/{path}") for path in ROUTES for method in ROUTES[path]],
        "rest_proxy": routes_of(proxy_application(None, None, Random(0))),
        "console": routes_of(console_application(None, "")),
        "iceberg_catalog": [("POST", "/v1/oauth/tokens"), *(("GET", path) for path in catalog)],
        "metrics": [("GET", "/metrics"), ("GET", "/readyz"), ("POST", "/{path}")],
    }[service]


def mutate(rng: Random, value, rate: float):
    if rng.random() < rate:
        return rng.choice(rng.choice([EDGE_CASE_STRINGS, EDGE_CASE_VALUES]))
    if isinstance(value, list):
        return [mutate(rng, item, rate) for item in value]
    if not isinstance(value, dict):
        return value
    members = {k: mutate(rng, v, rate) for k, v in value.items() if rng.random() > rate / 2}
    return json.dumps(members) if isinstance(value, Embedded) else members


def random_request(rng: Random, service: str, method: str, template: str):
    rate = rng.choice([0.03, 0.1, 0.3])

    def text(default: str) -> str:
        chosen = rng.choice(EDGE_CASE_STRINGS)[:1500] if rng.random() < rate else default
        return quote(chosen, safe="", errors="surrogatepass")

    path = re.sub(r"\{(\w+)[^}]*\}", lambda name: text(PARAMETERS.get(name[1], "0")), template)
    query = [f"{k}={text(v)}" for k, v in QUERIES[service].items() if rng.random() < 0.3]
    if service == "rest_proxy":
        query.append("timeout=0")
    headers = {"Content-Type": f"application/vnd.kafka.{rng.choice(FORMATS)}.v2+json"}
    if rng.random() < rate:
        header_value = (
            rng.choice(["Basic ", "Bearer ", "bytes=", ""]) + rng.choice(EDGE_CASE_STRINGS)[:1500]
        )
        headers[rng.choice(HEADERS)] = re.sub(
            rb"[\0\r\n]", b"", header_value.encode(errors="replace")
        )
    bodies = BODIES.get(service, {"": [{}]})
    examples = next(bodies[pattern] for pattern in bodies if re.search(pattern, template))
    body = json.dumps(mutate(rng, rng.choice(examples), rate)).encode()
    if rng.random() < rate / 2:
        body = rng.choice([body[: len(body) // 2], body.replace(b"a", b"\xff"), b"[" * 50_000])
    has_body = method != "GET" or template.endswith("/offsets")
    return method, f"{path}?{'&'.join(query)}", body if has_body else None, headers


def send_request(url: str, method: str, path: str, body=None, headers=None) -> int:
    with closing(http.client.HTTPConnection(url.split("/")[2], timeout=120)) as connection:
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        try:
            response.read()
        except http.client.IncompleteRead:
            return 500  # A streamed response failed after its status was sent.
        return response.status


@pytest.fixture(scope="module")
def urls():
    ports = ("", "console-", "schema-registry-", "rest-proxy-", "tables-", "metrics-")
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--rest-proxy"]
    command += ["--log-format", "json", *(f"--{name}port=0" for name in ports)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            yield next(line for line in map(json.loads, process.stdout) if "rest_proxy" in line)
        finally:
            process.kill()


def restore_fixtures(proxy: str) -> None:
    """Recreate the topic, schema and consumer instance, which earlier requests may delete."""
    records = {"records": [{"value": AVRO_VALUE}], "value_schema": json.dumps(AVRO)}
    for path, body in (
        ("/topics/news", records),
        ("/consumers/g", {"name": "one", "format": "avro", "auto.offset.reset": "earliest"}),
        ("/consumers/g/instances/one/assignments", {"partitions": [PARTITION]}),
    ):
        headers = {"Content-Type": "application/vnd.kafka.avro.v2+json"}
        assert send_request(proxy, "POST", path, json.dumps(body), headers) != 500


@pytest.mark.extended
@pytest.mark.parametrize("service", QUERIES)
@pytest.mark.parametrize("seed", range(SEEDS))
def test_no_request_gets_status_500(urls, service: str, seed: int) -> None:
    rng = Random(seed)
    statuses, failures = [], []
    for method, template in routes(service):
        restore_fixtures(urls["rest_proxy"])
        for _ in range(REQUESTS_PER_ROUTE * (1 if method in ("GET", "DELETE") else 3)):
            request = random_request(rng, service, method, template)
            statuses.append(send_request(urls[service], *request))
            if statuses[-1] == 500:
                failures.append(re.sub(r"(.)\1{20,}", r"\1…", repr(request)))
    assert not failures, "\n".join(failures)
    assert sum(status < 300 for status in statuses) > len(statuses) / 10, "most requests failed"
