"""The headers Allow and Accept, on every HTTP service (RFC 9110)."""

import json
import subprocess
import sys
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

pytestmark = pytest.mark.real

INSTANCE = "/consumers/g/instances/i"
JSON, BINARY = (f"application/vnd.kafka.{form}.v2+json" for form in ("json", "binary"))


@pytest.fixture(scope="module")
def send():
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--log-format=json"]
    command += ["--port=0", "--console-port=0", "--schema-registry-port=0", "--no-tables"]
    command += ["--rest-proxy", "--rest-proxy-port=0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        ready = json.loads(process.stdout.readline())

        def request(service, method, path, body=None, **headers):
            with closing(HTTPConnection(urlsplit(ready[service]).netloc, timeout=60)) as connection:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                response.read()
                return response

        try:
            assert request("console", "POST", "/api/topics", '{"name": "t"}').status == 201
            yield request
        finally:
            process.kill()


@pytest.mark.parametrize(
    ("service", "method", "path", "allowed"),
    [
        ("console", "PUT", "/api/topics/t", "DELETE, GET, HEAD, PATCH"),
        ("console", "GET", "/api/topics/t/upload", "POST"),
        ("console", "POST", "/topics", "GET, HEAD"),
        ("console", "PATCH", "/api/registry/config", "DELETE, GET, HEAD, PUT"),
        ("schema_registry", "PUT", "/subjects/a/versions", "GET, HEAD, POST"),
        ("rest_proxy", "PUT", f"{INSTANCE}/subscription/", "DELETE, GET, HEAD, POST"),
        ("rest_proxy", "HEAD", f"{INSTANCE}/records", "GET"),
    ],
)
def test_405_lists_every_allowed_method(send, service, method, path, allowed):
    response = send(service, method, path)
    assert (response.status, response.getheader("Allow")) == (405, allowed)


@pytest.mark.parametrize("method", ["GET", "POST"])
def test_unknown_api_path_is_not_found_with_any_method(send, method):
    assert send("console", method, "/api/nothing").status == 404


@pytest.mark.parametrize(
    ("accept", "content_type"),
    [
        ("", BINARY),
        (f"{JSON};q=0, */*", BINARY),
        (f"{BINARY};q=0.5, {JSON}", JSON),
        (f"{BINARY}; Q=0.000, */*", None),
        ("application/json;q=0", None),
        ("application/*;q=0, */*", None),
        ("application/json;q=0, */*;q=0.1", BINARY),
    ],
)
def test_rest_proxy_obeys_the_weights_of_accept(send, accept, content_type):
    path = "/topics/t/partitions/0/records?offset=0"
    response = send("rest_proxy", "GET", path, Accept=accept)
    assert response.status == (200 if content_type else 406)
    assert content_type in (None, response.getheader("Content-Type"))


@pytest.mark.extended
def test_registry_prefers_a_specific_range_to_a_wildcard(send):
    refused = "application/vnd.schemaregistry.v1+json"
    response = send("schema_registry", "GET", "/subjects", Accept=f"{refused};q=0, */*")
    assert response.status == 200
    assert response.getheader("Content-Type") != refused
