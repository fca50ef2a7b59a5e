"""Runs every `--json` command and documented HTTP route against one broker.

This prints `tests/released/responses.json` for a release:

    PYTHONPATH=RELEASE/src python -m tests.support.released.responses

In a recording, a value that changes between runs, or that is prose, is replaced by its JSON type.
"""

import json
import os
import shlex
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections import Counter
from contextlib import chdir, contextmanager
from pathlib import Path

from click.testing import CliRunner
from confluent_kafka import Producer

from tidings.cli import main

TIMEOUT_S = 120

VARIABLE_FIELDS = {
    *("address", "advertised", "base_uri", "data", "metrics", "console", "rest_proxy"),
    *("schema_registry", "iceberg_catalog", "kafka-cluster", "guid", "ts", "timestamp", "time"),
    *("producer_id", "started_ms", "start_time_ms", "commitId", "configs"),
    *("message", "messages", "error", "notes"),
}
"""Fields of which only the structure is recorded."""

USER = {"type": "record", "name": "User", "fields": [{"name": "id", "type": "long"}]}
SCHEMA = {"schema": json.dumps(USER)}
PARTITION = {"topic": "news", "partition": 0}
INSTANCE = "/consumers/web/instances/one"
TABLE = "/v1/namespaces/topics/tables/sales"

SETUP = [
    "topics create news --config retention.ms=1d",
    "produce news --json --file news.jsonl",
    "produce sales --json --file news.jsonl",
    "topics alter sales --config table.enable=true --config table.interval=1s",
    "consume news --group readers --count 1",
    "users add alice --password-file password.txt",
    "acls add --principal alice --allow read --topic news",
]

FILES = {
    "news.jsonl": (
        '{"key": "a", "value": "{\\"n\\": 1}", "headers": [["h", "1"]]}\n'
        '{"key": null, "value": "{\\"n\\": 2.5}"}\n'
    ),
    "password.txt": "correct horse\n",
    "user.avsc": json.dumps(USER),
}

COMMANDS = [
    "health --json",
    "topics list --json",
    "topics describe news --json",
    "consume news --json",
    "consume news sales --json",
    "sql 'select \"offset\", key, headers, value from news' --json",
    "groups list --json",
    "groups describe readers --json",
    "groups reset readers --topic news --to earliest --dry-run --json",
    "users list --json",
    "acls list --json",
    "transactions list --json",
    "transactions describe billing --json",
    "schemas register cli user.avsc --json",
    "schemas check cli user.avsc --json",
    "schemas list --json",
    "schemas show cli --json",
    "schemas delete cli --json",
    "cost --rate 1 --json",
    "cost --rate 1 --store postgres --json",
]

REGISTRY = [
    ("GET", "/"),
    ("POST", "/subjects/users/versions", SCHEMA),
    ("POST", "/subjects/users/versions", {"schema": '"int"'}),
    ("POST", "/subjects/users/versions", {"schema": "{"}),
    ("POST", "/subjects/users", SCHEMA),
    ("GET", "/schemas"),
    ("GET", "/schemas/types"),
    ("GET", "/schemas/ids/1"),
    ("GET", "/schemas/ids/1/schema"),
    ("GET", "/schemas/ids/1/subjects"),
    ("GET", "/schemas/ids/1/versions"),
    ("GET", "/schemas/ids/99"),
    ("GET", "/schemas/guids/{guid}"),
    ("GET", "/schemas/guids/{guid}/ids"),
    ("GET", "/subjects"),
    ("GET", "/subjects/unknown/versions"),
    ("GET", "/subjects/users/metadata?key=owner&value=ada"),
    ("GET", "/subjects/users/versions"),
    ("GET", "/subjects/users/versions/latest"),
    ("GET", "/subjects/users/versions/1/schema"),
    ("GET", "/subjects/users/versions/1/referencedby"),
    ("POST", "/compatibility/subjects/users/versions", SCHEMA),
    ("POST", "/compatibility/subjects/users/versions/latest?verbose=true", {"schema": '"int"'}),
    ("POST", "/subjects/text/versions", {"schemaType": "JSON", "schema": '{"type": "string"}'}),
    (
        "POST",
        "/compatibility/subjects/text/versions/latest?verbose=true",
        {"schemaType": "JSON", "schema": '{"not": {"type": "null"}}'},
    ),
    *(
        request
        for path, body in (("/config", {"compatibility": "NONE"}), ("/mode", {"mode": "READONLY"}))
        for scope in (f"{path}/users", path)
        for request in (("PUT", scope, body), ("GET", scope), ("DELETE", scope))
    ),
    ("POST", "/contexts/.test/subjects/users/versions", {"schema": '"int"'}),
    ("GET", "/subjects/:.test:users/versions"),
    ("GET", "/contexts"),
    ("GET", "/v1/metadata/id"),
    ("GET", "/v1/metadata/version"),
    ("DELETE", "/subjects/text/versions/1"),
    ("DELETE", "/subjects/users"),
]


def round_trip(record_format, request):
    """Return requests that produce a record in a format, and read it with a new instance."""
    instance = f"/consumers/{record_format}/instances/one"
    settings = {"name": "one", "format": record_format, "auto.offset.reset": "earliest"}
    return [
        ("POST", f"/topics/{record_format}", request, record_format),
        ("POST", f"/consumers/{record_format}", settings),
        (
            "POST",
            f"{instance}/assignments",
            {"partitions": [{"topic": record_format, "partition": 0}]},
        ),
        ("GET", f"{instance}/records?timeout=60000"),
    ]


REST_PROXY = [
    ("GET", "/"),
    ("GET", "/status/ready"),
    ("GET", "/brokers"),
    ("GET", "/topics"),
    ("GET", "/topics/news"),
    ("GET", "/topics/unknown"),
    ("GET", "/topics/news/partitions"),
    ("GET", "/topics/news/partitions/0"),
    ("GET", "/topics/news/partitions/7"),
    ("GET", "/topics/news/partitions/0/offsets"),
    ("GET", "/topics/news/partitions/0/records?offset=1"),
    ("POST", "/consumers/web", {"color": "red"}),
    (
        "POST",
        "/consumers/web",
        {"name": "one", "auto.offset.reset": "earliest", "auto.commit.enable": "false"},
    ),
    ("POST", "/consumers/web", {"name": "one"}),
    ("POST", f"{INSTANCE}/subscription", {"topics": ["news"]}),
    ("GET", f"{INSTANCE}/subscription"),
    ("GET", f"{INSTANCE}/records?timeout=60000"),
    *(
        request
        for commit in ({"offsets": [PARTITION | {"offset": 0}]}, {"offsets": []}, None)
        for request in (
            ("POST", f"{INSTANCE}/offsets", commit),
            ("GET", f"{INSTANCE}/offsets", {"partitions": [PARTITION]}),
        )
    ),
    ("DELETE", f"{INSTANCE}/subscription"),
    ("POST", f"{INSTANCE}/assignments", {"partitions": [PARTITION]}),
    ("GET", f"{INSTANCE}/assignments"),
    ("POST", f"{INSTANCE}/positions/end", {"partitions": [PARTITION]}),
    ("POST", f"{INSTANCE}/positions/beginning", {"partitions": [PARTITION]}),
    ("GET", f"{INSTANCE}/records?timeout=60000"),
    ("POST", f"{INSTANCE}/positions", {"offsets": [PARTITION | {"offset": 1}]}),
    ("GET", f"{INSTANCE}/records?timeout=60000"),
    ("DELETE", INSTANCE),
    ("GET", f"{INSTANCE}/records"),
    ("POST", "/topics/news/partitions/0", {"records": [{"value": "AA=="}]}, "binary"),
    ("POST", "/topics/news", {"records": [{"value": "not base64"}]}, "binary"),
    *round_trip("json", {"records": [{"key": "a", "value": {"title": "hello"}}]}),
    *round_trip("binary", {"records": [{"value": "/w=="}]}),
    *round_trip("avro", {"value_schema": '["null", "string"]', "records": [{"value": "a"}]}),
    *round_trip("jsonschema", {"value_schema": "{}", "records": [{"value": {"a": 1}}]}),
    *round_trip(
        "protobuf",
        {
            "value_schema": 'syntax = "proto3"; message M { int32 a = 1; int64 big = 2; }',
            "records": [{"value": {"a": 1, "big": 5}}],
        },
    ),
]

CATALOG = [
    ("GET", "/v1/config"),
    ("GET", "/v1/namespaces"),
    ("GET", "/v1/namespaces/topics"),
    ("GET", "/v1/namespaces/topics/tables"),
    ("GET", TABLE),
    ("GET", f"{TABLE}/credentials"),
    ("POST", f"{TABLE}/metrics", {}),
    ("GET", "/v1/namespaces/topics/tables/unknown"),
    ("DELETE", TABLE),
]

METRICS = [("GET", "/healthz"), ("GET", "/readyz")]

STRUCTURE_ONLY = (
    "tidings serve",
    "tidings cost",
    "iceberg_catalog",
    "metrics",
    "schema_registry GET /v1",
)
"""Responses that consist of measurements, estimates, versions or generated names."""


@contextmanager
def serving(folder):
    """Run a broker with all services, and yield the JSON line that it prints when it is ready."""
    services = ("console", "schema-registry", "rest-proxy", "tables", "metrics")
    command = [
        *(sys.executable, "-m", "tidings", "serve", "--log-format=json", "--port=0"),
        *("--rest-proxy", "--super-users=User:ANONYMOUS"),
        *(f"--{service}-port=0" for service in services),
    ]
    environment = {name: value for name, value in os.environ.items() if "TIDINGS" not in name}
    with subprocess.Popen(command, cwd=folder, env=environment, stdout=subprocess.PIPE) as broker:
        try:
            yield json.loads(broker.stdout.readline())
        finally:
            broker.terminate()


def request(url, method="GET", body=None, record_format=None):
    """Return the status of a response, and its body as JSON if possible."""
    media_type = "application/json"
    if record_format or "/consumers/" in url:
        media_type = f"application/vnd.kafka.{record_format + '.' if record_format else ''}v2+json"
    data = None if body is None else json.dumps(body).encode()
    headers = {"Content-Type": media_type, "Confluent-Accept-Unknown-Properties": "true"}
    message = urllib.request.Request(url, data, headers, method=method)
    try:
        response = urllib.request.urlopen(message, timeout=TIMEOUT_S)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        text = response.read().decode()
    is_json = "json" in response.headers.get("Content-Type", "") and text
    return {"status": response.status, "body": json.loads(text) if is_json else text}


def collect(ready, folder):
    """Return the responses of a broker from `serving`, by command line or request."""
    for name, text in FILES.items():
        (folder / name).write_text(text)
    variables = {
        "TIDINGS_BROKER": ready["address"],
        "TIDINGS_SCHEMA_REGISTRY": ready["schema_registry"],
    }

    def run(line):
        with chdir(folder):
            return CliRunner().invoke(main, shlex.split(line), env=variables)

    for line in SETUP:
        result = run(line)
        assert result.exit_code == 0, (line, result.output)
    settings = {
        "bootstrap.servers": ready["address"],
        "transactional.id": "billing",
        "log_level": 0,
    }
    producer = Producer(settings)
    producer.init_transactions(TIMEOUT_S)
    producer.begin_transaction()
    producer.produce("invoices", b"1")
    assert producer.flush(TIMEOUT_S) == 0

    responses = {"tidings serve --log-format json": ready}
    for line in COMMANDS:
        result = run(line)
        text = result.stdout.strip()
        documents = [text] if text.startswith("[") else text.splitlines()
        responses[f"tidings {line}"] = {
            "status": result.exit_code,
            "body": [json.loads(document) for document in documents],
        }
    producer.abort_transaction(TIMEOUT_S)

    deadline = time.perf_counter() + TIMEOUT_S
    while 'tidings_table_records{topic="sales"} 2' not in request(ready["metrics"])["body"]:
        assert time.perf_counter() < deadline, "the table was not written"
        time.sleep(0.1)
    urls = ready | {"metrics": ready["metrics"].removesuffix("/metrics")}
    services = {
        "schema_registry": REGISTRY,
        "rest_proxy": REST_PROXY,
        "iceberg_catalog": CATALOG,
        "metrics": METRICS,
    }
    guid = None
    repeats = Counter()
    for service, requests in services.items():
        for method, path, *rest in requests:
            name = f"{service} {method} {path}"
            repeats[name] += 1
            name += f" #{repeats[name]}" if repeats[name] > 1 else ""
            responses[name] = request(urls[service] + path.format(guid=guid), method, *rest)
            if guid is None and path.endswith("/versions"):
                guid = responses[name]["body"]["guid"]
    return responses


def json_type(value):
    kinds = {bool: "boolean", int: "number", float: "number", str: "string", type(None): "null"}
    return f"<{kinds.get(type(value), 'container')}>"


def masked(value, *, is_variable=False):
    """Replace the variable values by their types."""
    if isinstance(value, dict):
        return {
            name: masked(item, is_variable=is_variable or name in VARIABLE_FIELDS)
            for name, item in value.items()
        }
    if isinstance(value, list):
        return [masked(item, is_variable=is_variable) for item in value]
    return json_type(value) if is_variable and value is not None else value


def differences(recorded, actual, path=""):
    """Yield each recorded value that `actual` omits or changes. New fields are allowed."""
    if isinstance(recorded, dict) and isinstance(actual, dict):
        for name, item in recorded.items():
            if name in actual:
                yield from differences(item, actual[name], f"{path}.{name}")
            else:
                yield f"{path}.{name} is missing"
    elif isinstance(recorded, list) and isinstance(actual, list):
        is_prose = recorded and actual and all(item == "<string>" for item in recorded)
        if len(recorded) != len(actual) and not is_prose:
            yield f"{path} has {len(actual)} items, not {len(recorded)}"
        for index, items in enumerate(zip(recorded, actual, strict=False)):
            yield from differences(*items, f"{path}[{index}]")
    elif recorded != json_type(actual) and json.dumps(recorded) != json.dumps(actual):
        yield f"{path} is {actual!r}, not {recorded!r}"


def recording(responses):
    """Return the text of `responses.json`, with one response on each line."""
    lines = []
    for name, response in responses.items():
        entry = masked(response, is_variable=name.startswith(STRUCTURE_ONLY))
        if "status" in response:
            entry["status"] = response["status"]
        lines.append(f"{json.dumps(name)}: {json.dumps(entry)}")
    return "{\n" + ",\n".join(lines) + "\n}\n"


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary, serving(temporary) as ready_line:
        sys.stdout.write(recording(collect(ready_line, Path(temporary))))
