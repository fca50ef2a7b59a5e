"""`tidings console` lends its credentials only to visitors who have its token."""

from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.support.servers.consoles import CSRF_HEADER, WAIT_TIMEOUT_S, running_console
from tidings.testing import broker
from tidings.testing.security import Security

pytestmark = pytest.mark.real


def visit(console, target, method="GET", **headers):
    connection = HTTPConnection(console.url.removeprefix("http://"), timeout=WAIT_TIMEOUT_S)
    with closing(connection):
        connection.request(method, target, headers=headers | CSRF_HEADER)
        response = connection.getresponse()
        return response.status, response.getheader("Set-Cookie"), response.read()


def properties_file(folder, properties):
    file = folder / "client.properties"
    file.write_text("\n".join(map("=".join, properties.items())))
    return file


def test_only_visitors_with_the_token_use_the_login(monkeypatch):
    monkeypatch.setenv("TIDINGS_PASSWORD", "alice-secret")
    with broker(security="SASL_PLAINTEXT") as kafka:
        kafka.create_topic("salaries")
        options = "--broker", kafka.bootstrap_servers, "--user", "alice"
        with running_console(*options) as console, running_console(*options) as other:
            for target in ("/", "/api/topics", "/api/about", "/api/topics/salaries/records"):
                status, cookie, body = visit(console, target)
                assert (status, cookie, b"salaries" in body) == (401, None, False)
            assert visit(console, "/api/topics/salaries", "DELETE")[0] == 401
            for wrong in ("", other.token, console.token[:-1], "%C3%A4"):
                assert visit(console, f"/api/topics?token={wrong}")[0] == 401
                assert visit(console, "/api/topics", Authorization=f"Bearer {wrong}")[0] == 401

            status, cookie, _ = visit(console, f"/?token={console.token}")
            assert (status, "HttpOnly" in cookie) == (200, True)
            own = cookie.partition(";")[0]
            others = visit(other, f"/?token={other.token}")[1].partition(";")[0]
            assert visit(console, "/api/topics", Cookie=others)[0] == 401
            assert b"salaries" in visit(console, "/api/topics", Cookie=f"{own}; {others}")[2]
            assert "salaries" in str(console.get("topics"))
        with running_console(*options, "--no-token") as shared:
            assert b"salaries" in visit(shared, "/api/topics")[2]


@pytest.mark.extended
@pytest.mark.parametrize(
    ("kind", "status"),
    [
        *[(kind, 401) for kind in ("token", "certificate", "login file", "certificate file")],
        *[(kind, 401) for kind in ("variable", "registry", "metrics")],
        *[(kind, 200) for kind in ("authority", "authority file")],
    ],
)
def test_every_kind_of_credentials_needs_the_token(tmp_path, monkeypatch, kind, status):
    protocol = "SASL_SSL" if kind in ("login file", "variable") else "SSL"
    with broker(security=Security(protocol=protocol)) as kafka:
        client = kafka.client(None if kind == "authority file" else "alice")
        file = properties_file(tmp_path, client.properties)
        (tmp_path / "token").write_text("a.b.c")
        if kind == "variable":
            monkeypatch.setenv("TIDINGS_COMMAND_CONFIG", str(file))
        options = {
            "token": [f"--token-file={tmp_path / 'token'}"],
            "certificate": [f"--certificate={client.properties.get('ssl.keystore.location')}"],
            "authority": [f"--ca-file={client.properties['ssl.truststore.location']}"],
            "variable": [],
            "registry": [f"--schema-registry=http://ann:secret@{kafka.bootstrap_servers}"],
            "metrics": [f"--metrics=http://ann:secret@{kafka.bootstrap_servers}/metrics"],
        }.get(kind, [f"--command-config={file}"])
        with running_console("--broker", kafka.bootstrap_servers, *options) as console:
            assert visit(console, "/api/about")[0] == status
            assert console.request("/api/about")[0] == 200
