"""The REST proxy of a broker, asked as with curl."""

import json
import os
import subprocess
import sys
import urllib.error
import urllib.request
from base64 import b64encode
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

pytestmark = pytest.mark.real

USER = {
    "type": "record",
    "name": "User",
    "fields": [{"name": "name", "type": "string"}, {"name": "age", "type": ["null", "int"]}],
}


class Reply(NamedTuple):
    status: int
    body: Any


class Proxy(NamedTuple):
    url: str
    login: str = ""

    def ask(
        self, method: str, path: str, body: object = None, form: str = "", **more: str
    ) -> Reply:
        headers = {"Content-Type": f"application/vnd.kafka{form and '.'}{form}.v2+json", **more}
        if self.login:
            headers["Authorization"] = f"Basic {b64encode(self.login.encode()).decode()}"
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(self.url + path, data, headers, method=method)
        try:
            with urllib.request.urlopen(request, timeout=60) as answer:
                return Reply(answer.status, json.loads(answer.read() or b"null"))
        except urllib.error.HTTPError as error:
            text = error.read()
            return Reply(
                error.code, json.loads(text) if text[:1] in {b"{", b"["} else text.decode()
            )

    def produce(self, topic: str, *values: object, form: str = "json", **more: object) -> Reply:
        records = [{"value": value} for value in values]
        return self.ask("POST", f"/topics/{topic}", {"records": records, **more}, form)

    def consumer(self, group: str, name: str, *topics: str, **settings: object) -> str:
        told = {"name": name, "format": "json", "auto.offset.reset": "earliest", **settings}
        status, instance = self.ask("POST", f"/consumers/{group}", told)
        assert status == 200, instance
        path = instance["base_uri"].removeprefix(self.url)
        if topics:
            assert self.ask("POST", f"{path}/subscription", {"topics": topics}).status == 204
        return path

    def read(self, instance: str) -> list[dict[str, Any]]:
        status, records = self.ask("GET", f"{instance}/records?timeout=30000")
        assert status == 200, records
        return records


@contextmanager
def serving(*options: str) -> Iterator[dict[str, Any]]:
    """Run a broker; yield what it says when it is ready."""
    command = [
        *(sys.executable, "-m", "tidings", "serve", "--memory", "--no-console"),
        *("--log-format", "json", "--schema-registry-port", "0"),
        *("--rest-proxy", "--rest-proxy-port", "0", *options),
    ]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        try:
            assert process.stdout
            for line in process.stdout:
                if "rest_proxy" in (told := json.loads(line)):
                    yield told
                    return
            raise AssertionError("the broker did not start")
        finally:
            process.kill()


@pytest.fixture(scope="module")
def proxy() -> Iterator[Proxy]:
    with serving("--port", "0") as told:
        yield Proxy(told["rest_proxy"])


def test_records_are_written_and_read_as_json(proxy: Proxy) -> None:
    records = [
        {"key": "k", "value": {"name": "John"}},
        {"value": None},
        {"value": [1, "ü"], "partition": 0},
    ]
    status, written = proxy.ask("POST", "/topics/people", {"records": records}, "json")
    assert status == 200
    assert [each["offset"] for each in written["offsets"]] == [0, 1, 2]
    read = proxy.read(proxy.consumer("readers", "one", "people"))
    assert [(each["key"], each["value"]) for each in read] == [
        ("k", {"name": "John"}),
        (None, None),
        (None, [1, "ü"]),
    ]


def test_bytes_are_written_and_read_in_base64(proxy: Proxy) -> None:
    assert proxy.produce("bytes", "/wA=", form="binary").status == 200
    (record,) = proxy.read(proxy.consumer("readers", "two", "bytes", format="binary"))
    assert record["value"] == "/wA="
    assert proxy.produce("bytes", "no base64", form="binary").body["error_code"] == 42203


def test_values_are_written_with_a_new_schema_and_then_by_its_id(proxy: Proxy) -> None:
    new = {"value_schema": json.dumps(USER)}
    _, written = proxy.produce("users", {"name": "a", "age": {"int": 5}}, form="avro", **new)
    again = {"value_schema_id": written["value_schema_id"]}
    assert proxy.produce("users", {"name": "b", "age": None}, form="avro", **again).status == 200
    read = proxy.read(proxy.consumer("readers", "three", "users", format="avro"))
    assert [each["value"] for each in read] == [{"name": "a", "age": 5}, {"name": "b", "age": None}]
    assert proxy.produce("users", {"age": 5}, form="avro", **again).body["error_code"] == 42203
    assert proxy.produce("users", {"age": 5}, form="avro").body["error_code"] == 42202
    # The same schema has the same id in another subject, and may have another version there.
    _, elsewhere = proxy.produce("members", {"name": "c", "age": None}, form="avro", **new)
    assert elsewhere["value_schema_id"] == written["value_schema_id"]


def test_instances_of_a_group_share_the_partitions(proxy: Proxy) -> None:
    for number in range(40):
        records = [{"key": f"{number}", "value": number}]
        proxy.ask("POST", "/topics/shared/partitions/0", {"records": records}, "json")
    one = proxy.consumer("team", "one", "shared", **{"auto.commit.enable": "false"})
    assert len(proxy.read(one)) == 40
    assert proxy.ask("POST", f"{one}/offsets", {"offsets": []}).status == 200
    assert proxy.ask("DELETE", one).status == 204
    proxy.produce("shared", "new")
    other = proxy.consumer("team", "other", "shared")
    assert [each["value"] for each in proxy.read(other)] == ["new"]


def test_committed_offset_is_the_one_after_the_record_that_a_client_names(proxy: Proxy) -> None:
    proxy.produce("named", *range(5))
    instance = proxy.consumer("naming", "one", "named")
    proxy.read(instance)
    place = {"topic": "named", "partition": 0}
    proxy.ask("POST", f"{instance}/offsets", {"offsets": [{**place, "offset": 2}]})
    _, found = proxy.ask("GET", f"{instance}/offsets", {"partitions": [place]})
    assert found["offsets"] == [{**place, "offset": 3, "metadata": ""}]


def test_record_that_does_not_fit_the_format_costs_no_others(proxy: Proxy) -> None:
    proxy.produce("mixed", 1)
    proxy.produce("mixed", "/wA=", form="binary")
    proxy.produce("mixed", 2)
    instance = proxy.consumer("careful", "one", "mixed")
    assert [each["value"] for each in proxy.read(instance)] == [1]
    for _ in range(2):
        refused = proxy.ask("GET", f"{instance}/records").body
        assert refused["error_code"] == 42203
        assert "offset 1 in partition 0 of mixed" in refused["message"]
    place = {"topic": "mixed", "partition": 0}
    _, committed = proxy.ask("GET", f"{instance}/offsets", {"partitions": [place]})
    assert committed["offsets"][0]["offset"] == 1
    proxy.ask("POST", f"{instance}/positions", {"offsets": [{**place, "offset": 2}]})
    assert [each["value"] for each in proxy.read(instance)] == [2]


def test_instance_reads_assigned_partitions_from_any_offset(proxy: Proxy) -> None:
    proxy.produce("assigned", *range(5))
    instance = proxy.consumer("alone", "one")
    place = {"topic": "assigned", "partition": 0}
    assert proxy.ask("POST", f"{instance}/assignments", {"partitions": [place]}).status == 204
    assert len(proxy.read(instance)) == 5
    proxy.ask("POST", f"{instance}/positions", {"offsets": [{**place, "offset": 3}]})
    assert [each["offset"] for each in proxy.read(instance)] == [3, 4]
    proxy.ask("POST", f"{instance}/positions/beginning", {"partitions": [place]})
    assert len(proxy.read(instance)) == 5
    elsewhere = {"offsets": [{"topic": "assigned", "partition": 7, "offset": 3}]}
    assert proxy.ask("POST", f"{instance}/positions", elsewhere).body["error_code"] == 40903
    misspelled = {"offsets": [{**place, "offest": 3}]}
    assert proxy.ask("POST", f"{instance}/positions", misspelled).status == 422


@pytest.mark.parametrize(
    ("request_line", "body", "form", "code"),
    [
        ("GET /topics/gone", None, "", 40401),
        ("GET /topics/gone/partitions/0/offsets", None, "", 40401),
        ("GET /consumers/g/instances/gone/records", None, "", 40403),
        ("POST /topics/news", {"records": [{"value": 1}]}, "xml", 415),
        ("POST /topics/news", {"records": 1}, "json", 422),
        ("POST /topics/news", {"records": []}, "json", 422),
        ("POST /topics/news", {"records": [{"valeu": 1}]}, "json", 422),
        ("POST /topics/news", {"records": [{"value": 1, "partition": 9}]}, "json", 422),
        ("POST /topics/no spaces", {"records": [{"value": 1}]}, "json", 50002),
        ("POST /consumers/g", {"format": "xml"}, "", 42204),
        ("GET /elsewhere", None, "", 404),
    ],
)
def test_mistake_has_a_code_and_a_reason(
    proxy: Proxy, request_line: str, body: object, form: str, code: int
) -> None:
    method, _, path = request_line.partition(" ")
    status, answer = proxy.ask(method, path.replace(" ", "%20"), body, form)
    assert answer["error_code"] == code
    assert answer["message"]
    assert status == int(str(code)[:3])


def test_page_of_a_web_site_can_write_nothing(proxy: Proxy) -> None:
    records = {"records": [{"value": 1}]}
    refused = proxy.ask("POST", "/topics/news", records, "json", Origin="https://example.org")
    assert refused.status == 403


def test_users_have_their_own_rights_and_instances(tmp_path: Path) -> None:
    (tmp_path / "users").write_text("admin:one\nalice:two\n")
    listener = ["--listen", "inside=SASL_PLAINTEXT://127.0.0.1:0", "--users-file"]
    with serving(*listener, str(tmp_path / "users"), "--super-users", "User:admin") as told:
        (inside,) = told["listeners"]
        admin, alice = (Proxy(told["rest_proxy"], login) for login in ("admin:one", "alice:two"))
        assert Proxy(admin.url).ask("GET", "/topics").status == 401
        assert admin.produce("secret", 1).status == 200
        assert admin.produce("open", 1).status == 200
        instance = admin.consumer("staff", "one", "secret")
        options = ["--broker", inside["address"], "--user", "admin", "--principal", "alice"]
        command = [sys.executable, "-m", "tidings", "acls", "add", "--topic", "open"]
        allowed = {**os.environ, "TIDINGS_PASSWORD": "one"}
        subprocess.run([*command, *options, "--allow", "read,write"], env=allowed, check=True)
        assert alice.ask("GET", "/topics").body == ["open"]
        assert alice.produce("open", 1).status == 200
        assert alice.produce("secret", 1).body["error_code"] == 40301
        assert alice.ask("GET", f"{instance}/records").body["error_code"] == 40403
        refused = alice.ask("POST", "/consumers/staff", {"name": "two"})
        path = refused.body["base_uri"].removeprefix(admin.url)
        subscribed = alice.ask("POST", f"{path}/subscription", {"topics": ["open"]})
        assert subscribed.body["error_code"] == 40301
