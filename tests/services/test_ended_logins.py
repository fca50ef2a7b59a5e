"""No HTTP route serves a visitor whose user, password or ACL is gone, not even one in progress.

`iceberg/test_catalog.py` tests the same for the catalog's tokens and signing keys.
"""

import json
import re
import subprocess
import sys
from base64 import b64encode
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from random import Random
from urllib.parse import quote, urlsplit

import pytest
from click.testing import CliRunner

from tests.services.console.test_user_permissions import ENDPOINTS
from tests.support.servers.consoles import CSRF_HEADER, WAIT_TIMEOUT_S
from tidings.cli import main
from tidings.services.registry.routes import ROUTES
from tidings.services.rest_proxy.application import proxy_application

pytestmark = pytest.mark.real

CONTENT = "for few eyes"
LATER = "after the change"
BINARY = "application/vnd.kafka.binary.v2+json"


class Visit:
    """A user who may read a topic and use a group, both named after the user, and the schemas."""

    def __init__(self, ready, name, folder):
        self.ready, self.name, self._folder = ready, name, folder
        self.set_password("add", "first")
        resources = ["--topic", name, "--topic", "_schemas", "--group", name]
        self.admin("acls", "add", "--principal", name, "--allow", "read", *resources)
        self.admin("produce", name, text=CONTENT)

    def admin(self, *command, text=None):
        options = ["--broker", self.ready["address"], "--user", "admin"]
        result = CliRunner().invoke(main, [*command, *options], text, {"TIDINGS_PASSWORD": "a"})
        assert result.exit_code == 0, result.output

    def set_password(self, command, password):
        file = self._folder / "password"
        file.write_text(password)
        self.admin("users", command, self.name, "--password-file", str(file))

    def end(self, how):
        if how == "deleted":
            self.admin("users", "delete", self.name)
        elif how == "new-password":
            self.set_password("password", "second")
        else:
            self.admin("acls", "remove", "--principal", self.name)

    def begin(self, service, method, path, body=None):
        """Send a request with the first password, and return its connection."""
        connection = HTTPConnection(urlsplit(self.ready[service]).netloc, timeout=WAIT_TIMEOUT_S)
        login = b64encode(f"{self.name}:first".encode()).decode()
        headers = {**CSRF_HEADER, "Authorization": f"Basic {login}", "Content-Type": BINARY}
        connection.request(method, quote(path, "/?=&"), body and json.dumps(body), headers)
        return connection

    def request(self, route):
        with closing(self.begin(*route)) as connection:
            response = connection.getresponse()
            return response.status, response.read()

    def routes(self):
        """Return a request for every route of the console, the registry and the REST proxy."""
        proxy = proxy_application(None, None, Random(1)).routes
        routes = [("console", method, path) for method, path, _ in ENDPOINTS]
        for route in proxy:
            query = "?offset=0" * route.path.endswith("{partition:int}/records")
            routes.append(("rest_proxy", min(route.methods), route.path + query))
        routes += [
            ("schema_registry", method, f"/{path}") for path in ROUTES for method in ROUTES[path]
        ]
        return [(service, method, self._filled(path)) for service, method, path in routes]

    def _filled(self, path):
        return re.sub(r"\{.*?\}", self.name, re.sub(r"\{\w+:int\}", "0", path))

    def consumer(self, instance):
        """Create a consumer instance, and return its path."""
        config = {"name": instance, "auto.offset.reset": "earliest", "auto.commit.enable": False}
        assert self.request(("rest_proxy", "POST", f"/consumers/{self.name}", config))[0] == 200
        path = f"/consumers/{self.name}/instances/{instance}"
        body = {"partitions": [{"topic": self.name, "partition": 0}]}
        assert self.request(("rest_proxy", "POST", f"{path}/assignments", body))[0] == 204
        return path


def reveals(body, text):
    return text.encode() in body or b64encode(text.encode()) in body


@pytest.fixture(scope="module")
def ready(tmp_path_factory):
    users = tmp_path_factory.mktemp("users") / "users"
    users.write_text("admin:a\n")
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--log-format=json"]
    command += ["--listen=SASL_PLAINTEXT://127.0.0.1:0", f"--users-file={users}", "--no-tables"]
    command += ["--super-users=User:admin", "--console-port=0", "--schema-registry-port=0"]
    command += ["--rest-proxy", "--rest-proxy-port=0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield json.loads(process.stdout.readline())
        finally:
            process.kill()


@pytest.mark.extended
@pytest.mark.parametrize("how", ["deleted", "new-password", "revoked"])
def test_no_route_serves_a_visitor_whose_access_has_ended(ready, how, tmp_path):
    visit = Visit(ready, how, tmp_path)
    visit.consumer(how)
    reads = [route for route in visit.routes() if "/records" in route[2] and route[1] == "GET"]
    for route in reads:
        assert reveals(visit.request(route)[1], CONTENT), route
    assert visit.request(("schema_registry", "GET", "/subjects"))[0] == 200
    visit.end(how)
    visit.admin("produce", how, text=LATER)
    # Each refused login is delayed.
    with ThreadPoolExecutor(16) as threads:
        responses = dict(
            zip(visit.routes(), threads.map(visit.request, visit.routes()), strict=True)
        )
    for route, (status, body) in responses.items():
        assert not reveals(body, CONTENT), route
        assert not reveals(body, LATER), route
        if how != "revoked":
            assert status == 401, route
        elif route[0] == "schema_registry":
            assert status == 403, route


@pytest.mark.extended
@pytest.mark.parametrize("how", ["deleted", "new-password", "revoked"])
def test_request_in_progress_gets_no_record_after_access_has_ended(ready, how, tmp_path):
    visit = Visit(ready, f"waiting-{how}", tmp_path)
    records = f"{visit.consumer('waiting')}/records"
    assert reveals(visit.request(("rest_proxy", "GET", records))[1], CONTENT)
    live = f"/api/topics/{visit.name}/live"
    position = json.loads(visit.request(("console", "GET", live))[1])["position"]
    with closing(visit.begin("rest_proxy", "GET", f"{records}?timeout=30000")) as poll:
        visit.end(how)
        visit.admin("produce", visit.name, text=LATER)
        assert not reveals(poll.getresponse().read(), LATER)
    status, body = visit.request(("console", "GET", f"{live}?position={position}"))
    assert status in (401, 403)
    assert not reveals(body, LATER)
