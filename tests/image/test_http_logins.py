"""With the image's variables, one listener with logins closes all HTTP services."""

import json
import os
import re
import subprocess
import sys
from base64 import b64encode
from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests import ROOT

PATHS = {
    "console": "/api/topics",
    "schema_registry": "/subjects",
    "rest_proxy": "/topics",
    "iceberg_catalog": "/v1/namespaces",
}
LOGIN = {"Authorization": f"Basic {b64encode(b'ann:secret').decode()}"}


def status_of(url, path, headers):
    with closing(HTTPConnection(url.split("/")[2], timeout=60)) as connection:
        connection.request("GET", path, headers=headers)
        return connection.getresponse().status


@pytest.mark.extended
@pytest.mark.real
@pytest.mark.parametrize(
    ("outside", "variables", "status"),
    [
        ("SASL_PLAINTEXT", {}, 401),
        ("SASL_PLAINTEXT", {"TIDINGS_SERVE_HTTP_ANONYMOUS": "true"}, 200),
        ("PLAINTEXT", {}, 200),
    ],
)
def test_internal_plaintext_listener_does_not_open_the_services(
    tmp_path, outside, variables, status
):
    dockerfile = (ROOT / "examples/Dockerfile").read_text()
    environment = dict(re.findall(r"(TIDINGS_SERVE_\w+)=(true)", dockerfile)) | {
        "KAFKA_LISTENERS": "INTERNAL://127.0.0.1:0,OUTSIDE://127.0.0.1:0",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": f"INTERNAL:PLAINTEXT,OUTSIDE:{outside}",
        "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
        "KAFKA_CLIENT_USERS": "ann",
        "KAFKA_CLIENT_PASSWORDS": "secret",
    }
    ready = tmp_path / "ready.json"
    command = [sys.executable, "-m", "tidings", "serve", "--memory", f"--ready-file={ready}"]
    command += ["--rest-proxy", "--rest-proxy-port=0", "--console-port=0", "--tables-port=0"]
    command += ["--schema-registry-port=0"]
    with subprocess.Popen(
        command, env=os.environ | environment | variables, stdout=subprocess.PIPE
    ) as process:
        try:
            assert b"listens" in process.stdout.readline()
            urls = json.loads(ready.read_text())
            for name, path in PATHS.items():
                assert status_of(urls[name], path, {}) == status, name
                assert status_of(urls[name], path, LOGIN) == 200, name
        finally:
            process.kill()
