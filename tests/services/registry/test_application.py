"""The schema registry's HTTP layer: content types, errors, size limits and origin checks."""

import json
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from tidings.testing import broker

pytestmark = pytest.mark.real

SCHEMA = json.dumps({"schema": '"int"'}).encode()


@pytest.fixture(scope="module")
def url():
    with broker() as kafka:
        yield kafka.schema_registry_url


def http_request(url, method="GET", body=None, **headers):
    """Return the status, content type and body of a response."""
    request = Request(url, body, headers, method=method)
    try:
        with urlopen(request) as response:
            return response.status, response.headers["content-type"], response.read()
    except HTTPError as error:
        with error:
            return error.code, error.headers["content-type"], error.read()


def test_responses_use_registry_content_type(url):
    path = f"{url}/subjects/a%2Fb%3Fc/versions"
    json_type = "application/vnd.schemaregistry.v1+json"
    assert http_request(path, "POST", SCHEMA) == (200, json_type, b'{"id":1}')
    assert http_request(f"{url}/subjects") == (200, json_type, b'["a/b?c"]')
    assert http_request(f"{path}/1/schema?x=%zz") == (200, json_type, b'"int"')
    assert http_request(f"{url}/subjects", "HEAD") == (200, json_type, b"")


def test_error_response_has_code_and_message(url):
    status, _, body = http_request(f"{url}/subjects/none/versions")
    assert status == 404
    assert json.loads(body) == {"error_code": 40401, "message": "Subject 'none' not found."}


def test_cross_site_changes_are_rejected(url):
    path = f"{url}/subjects/page/versions"
    assert http_request(path, "POST", SCHEMA, Origin="http://elsewhere.example")[0] == 403
    assert http_request(path)[0] == 404
    assert http_request(f"{url}/subjects", Origin="http://elsewhere.example")[0] == 200


def test_schema_and_request_size_limits_are_enforced(url):
    for size, status in ((400_000, 200), (950_000, 422), (5_000_000, 413)):
        schema = {"type": "enum", "name": "E", "symbols": ["A"], "doc": '"' * (size // 4)}
        body = json.dumps({"schema": json.dumps(schema)}).encode()
        assert http_request(f"{url}/subjects/large/versions", "POST", body)[0] == status


@pytest.mark.parametrize(
    ("accept", "status", "content_type"),
    [
        ("*/*", 200, "application/vnd.schemaregistry.v1+json"),
        ("application/json", 200, "application/json"),
        ("text/html, application/json;q=0.5", 200, "application/json"),
        ("text/html", 406, "application/vnd.schemaregistry.v1+json"),
    ],
)
def test_content_type_follows_accept_header(url, accept, status, content_type):
    assert http_request(f"{url}/subjects", Accept=accept)[:2] == (status, content_type)
