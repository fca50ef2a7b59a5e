"""Authorization of every command and console endpoint, for restricted and anonymous users.

The broker has the shared topic `news` and secret resources that only the admin may see. Requests
for a secret resource are denied, and listings omit it.
"""

import asyncio
import json
import re
import subprocess
import sys
from base64 import b64encode
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import quote

import click
import pytest
from click.testing import CliRunner, Result

from tests import ROOT
from tests.support.servers.browser import Browser
from tests.support.servers.console_pages import Page
from tests.support.servers.consoles import CSRF_HEADER, Console
from tidings.cli import main
from tidings.client.cluster import reach
from tidings.client.security import OPEN, ClientLogin, ClientSecurity
from tidings.services.console.application import console_application

pytestmark = pytest.mark.real

ACLS_PAGE = ROOT / "docs" / "guides" / "acls.md"

PASSWORDS = {"admin": "first secret", "stranger": "second", "reader": "third"}
RESTRICTED_USERS = ["stranger", "reader", None]
"""A user without ACLs, a user who may read and write `news`, and an anonymous client."""

SECRETS = {"topic": "hidden-plans", "group": "hidden-readers", "id": "hidden-id"}
OWN = {"topic": "news", "group": "readers", "id": "own-id"}
CONTENT = "for few eyes"


class Task(NamedTuple):
    """An action that exercises one row of the table in docs/guides/acls.md."""

    task: str
    command: list[str] | tuple[str, dict[str, Any]]
    """CLI arguments, or an API name and its request fields."""
    is_reader_allowed: bool = False
    """Whether the user `reader` may do this on the topic `news` and the group `readers`."""


TASKS = [
    Task("produce", ["produce", "{topic}"], is_reader_allowed=True),
    Task(
        "produce in transactions",
        ("init_producer_id", {"transactional_id": "{id}", "transaction_timeout": 1000}),
    ),
    Task("consume", ["consume", "{topic}"], is_reader_allowed=True),
    Task("erase deleted records now", ["erase"]),
    Task("consume", ["consume", "{topic}", "--group", "{group}"], is_reader_allowed=True),
    Task(
        "consume",
        ["export", "{topic}", "--to", "{file}.parquet", "--overwrite"],
        is_reader_allowed=True,
    ),
    Task("consume", ["sql", 'select * from "{topic}"'], is_reader_allowed=True),
    Task("run a Kafka Streams application", ("streams_group_describe", {"group_ids": ["{group}"]})),
    Task(
        "see topics, partitions and offsets",
        ["topics", "describe", "{topic}"],
        is_reader_allowed=True,
    ),
    Task(
        "create topics, also by using a topic that does not exist",
        ["topics", "create", "{topic}-2"],
    ),
    Task("delete topics or records", ["topics", "delete", "{topic}", "--yes"]),
    Task("delete topics or records", ["topics", "purge", "{topic}", "--before", "latest", "--yes"]),
    Task("add partitions", ["topics", "alter", "{topic}", "--partitions", "7"]),
    Task("see or change configs", ["topics", "alter", "{topic}", "--config", "retention.ms=1h"]),
    Task("see or change configs", ["tables", "rebuild", "{topic}", "--no-wait"]),
    Task("see or change configs", ["groups", "configs", "{group}"]),
    Task(
        "see or change configs",
        ["groups", "alter", "{group}", "--default", "share.isolation.level"],
    ),
    Task("see or change configs", ["brokers", "configs"]),
    Task("see or change configs", ["brokers", "alter", "--config", "num.partitions=2"]),
    Task("consume", ["resend", "{topic}", "--to", "{topic}", "--dry-run"], is_reader_allowed=True),
    Task("send dead letters back", ["resend", "{topic}", "--to", "{topic}", "--yes"]),
    Task("see a group and its offsets", ["groups", "describe", "{group}"], is_reader_allowed=True),
    Task(
        "see a group and its offsets",
        ["groups", "reset", "{group}", "--topic", "{topic}", "--to", "earliest", "--yes"],
        is_reader_allowed=True,
    ),
    Task("delete a group", ["groups", "delete", "{group}"]),
    Task("manage a queue", ["queues", "create", "{topic}", "--yes"]),
    Task("manage a queue", ["queues", "describe", "{topic}"]),
    Task("manage a queue", ["queues", "alter", "{topic}", "--jobs-per-poll", "2"]),
    Task("manage a queue", ["queues", "delete", "{topic}", "--yes"]),
    Task("see or change ACLs and users", ["acls", "list"]),
    Task(
        "see or change ACLs and users",
        ["acls", "add", "--principal", "reader", "--allow", "all", "--topic", "{topic}"],
    ),
    Task("see or change ACLs and users", ["acls", "remove", "--principal", "reader"]),
    Task("see or change ACLs and users", ["users", "list"]),
    Task("see or change ACLs and users", ["users", "add", "new", "--password-file", "{file}"]),
    Task(
        "see or change ACLs and users", ["users", "password", "admin", "--password-file", "{file}"]
    ),
    Task("see or change ACLs and users", ["users", "delete", "admin"]),
    Task("produce in transactions", ["transactions", "describe", "{id}"]),
    Task("produce in transactions", ["transactions", "abort", "{id}"]),
]

LIST_COMMANDS = [
    *([kind, "list"] for kind in ("topics", "groups", "queues", "transactions")),
    ["health"],
]
"""Commands that any authenticated user may run, with filtered results."""

ACL = {"principal": "reader", "resource": "topic", "name": "news"}
STEP = {"partition": 0, "spans": [[0, 0]], "sending": "a"}

ENDPOINTS: list[tuple[str, str, object]] = [
    ("GET", "/api/about", None),
    ("GET", "/api/missing-rights?of=topic,group,transactional-id", None),
    ("GET", "/api/topic-configs", None),
    ("GET", "/api/upload?id=1", None),
    ("DELETE", "/api/upload?id=1", None),
    ("GET", "/api/topics/{topic}/live", None),
    ("GET", "/api/topics", None),
    ("GET", "/api/topics?sort=records", None),
    ("POST", "/api/topics", {"name": "hidden-plans-2"}),
    ("GET", "/api/topics/{topic}", None),
    ("PATCH", "/api/topics/{topic}", {"partitions": 7}),
    ("DELETE", "/api/topics/{topic}", None),
    ("DELETE", "/api/topics/{topic}/records", None),
    ("GET", "/api/topics/{topic}/schemas", None),
    ("POST", "/api/topics/{topic}/upload?name=rows.json", [{"id": 1}]),
    ("GET", "/api/topics/{topic}/table", None),
    ("GET", "/api/topics/{topic}/records", None),
    ("GET", "/api/topics/{topic}/records.jsonl", None),
    ("POST", "/api/topics/{topic}/records", {"value": {"text": "x"}}),
    ("GET", "/api/topics/{topic}/records/{partition:int}/{offset:int}", None),
    ("GET", "/api/topics/{topic}/resend", None),
    ("POST", "/api/topics/{topic}/resend?to=hidden-plans", STEP),
    ("GET", "/api/topics/{topic}/discard", None),
    ("POST", "/api/topics/{topic}/discard", STEP),
    ("GET", "/api/topics/{topic}/account?letters=0.0", None),
    ("POST", "/api/topics/{topic}/account", None),
    ("GET", "/api/topics/{topic}/partitioning", None),
    ("GET", "/api/groups", None),
    ("GET", "/api/topics/{topic}/groups", None),
    ("GET", "/api/group?id={group}", None),
    ("POST", "/api/group?id={group}", {"to": "start", "topic": "hidden-plans"}),
    ("DELETE", "/api/group?id={group}", None),
    ("GET", "/api/transactions", None),
    ("DELETE", "/api/transactions?id={id}", None),
    ("GET", "/api/registry/subjects", None),
    ("POST", "/api/registry/subjects/a/versions", {"schema": '"int"'}),
    ("PUT", "/api/registry/config", {"compatibility": "NONE"}),
    ("DELETE", "/api/registry/subjects/hidden-plans-value", None),
    ("GET", "/api/topics/{topic}/acls", None),
    ("GET", "/api/acls", None),
    ("POST", "/api/acls", {"rules": [{**ACL, "operations": ["all"]}]}),
    ("DELETE", "/api/acls", {"rules": [{**ACL, "operations": ["read"]}]}),
    ("GET", "/api/users", None),
    ("POST", "/api/users", {"name": "new", "password": "x"}),
    ("PUT", "/api/users", {"name": "admin", "password": "x"}),
    ("DELETE", "/api/users", {"name": "admin"}),
    ("GET", "/api/quotas", None),
    ("PATCH", "/api/quotas", {"clients": {"user": None}, "limits": {"request_percentage": "1"}}),
    ("GET", "/api/brokers", None),
    ("GET", "/api/brokers/configs", None),
    ("PATCH", "/api/brokers/configs", {"configs": {"log.retention.ms": "1"}}),
    ("GET", "/api/sql?q=from {topic}", None),
    ("GET", "/api/sql/topics", None),
    ("GET", "/api/sql/topics/{topic}", None),
]


class Server(NamedTuple):
    """The addresses and the users file of a running broker."""

    address: str
    console: Console
    registry: Console
    file: Path


def url_for(server: Server, user: str, path: str) -> str:
    """Return a console URL with the user's credentials embedded."""
    login = f"{user}:{quote(PASSWORDS[user])}@"
    return server.console.url.replace("://", f"://{login}") + path


def run(server: Server, user: str | None, *command: str) -> Result:
    login = [] if user is None else ["--user", user]
    return CliRunner().invoke(
        main,
        [*command, "--broker", server.address, *login],
        input=f"{CONTENT}\n",
        env={"TIDINGS_PASSWORD": PASSWORDS.get(user or "", "")},
    )


def headers_of(user: str | None) -> dict[str, str]:
    if user is None:
        return CSRF_HEADER
    login = b64encode(f"{user}:{PASSWORDS[user]}".encode()).decode()
    return {**CSRF_HEADER, "Authorization": f"Basic {login}"}


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    file = tmp_path_factory.mktemp("users") / "users"
    file.write_text("".join(f"{name}:{password}\n" for name, password in PASSWORDS.items()))
    command = [sys.executable, "-m", "tidings", "serve", "--memory", "--log-format", "json"]
    command += ["--listen", "SASL_PLAINTEXT://127.0.0.1:0", "--users-file", str(file)]
    command += ["--super-users", "User:admin", "--metrics-port", "0"]
    command += ["--console-port", "0", "--schema-registry-port", "0"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout
            ready = json.loads(process.stdout.readline())
            running = Server(
                ready["address"], Console(ready["console"]), Console(ready["schema_registry"]), file
            )
            populate(running)
            yield running
        finally:
            process.kill()


def populate(server: Server) -> None:
    """Create the secret resources, and the reader's resources and ACLs."""
    for names in (SECRETS, OWN):
        for command in (
            ["produce", names["topic"]],
            ["consume", names["topic"], "--group", names["group"]],
        ):
            assert run(server, "admin", *command).exit_code == 0
        request = {"transactional_id": names["id"], "transaction_timeout": 1000}
        assert send_request(server, "admin", "init_producer_id", request).error_code == 0
    for right in (["--allow", "read,write", "--topic", "news"], ["--allow", "read", "--group"]):
        names = [OWN["group"]] if right[-1] == "--group" else []
        result = run(server, "admin", "acls", "add", "--principal", "reader", *right, *names)
        assert result.exit_code == 0, result.output
    path, schema = "/subjects/hidden-plans-value/versions", {"schema": '"string"'}
    status, _ = server.registry.request(
        path, method="POST", body=schema, headers=headers_of("admin")
    )
    assert status == 200


def send_request(server: Server, user: str | None, module: str, values: dict[str, Any]) -> Any:
    """Send a Kafka request."""

    async def main_() -> Any:
        host, port = server.address.split(":")
        login = None if user is None else ClientLogin(user, PASSWORDS[user])
        security = OPEN if login is None else ClientSecurity(login=login)
        cluster = await reach((host, int(port)), security=security)
        try:
            return await cluster.first.ask(module, **values)
        finally:
            cluster.close()

    return asyncio.run(main_())


def run_task(
    server: Server, user: str | None, task: Task, names: dict[str, str]
) -> tuple[bool, str]:
    """Return whether the task succeeded, and its output."""
    if isinstance(task.command, list):
        password_file = server.file.with_name("password")
        password_file.write_text("a new password\n")
        names = {**names, "file": str(password_file)}
        result = run(server, user, *(word.format_map(names) for word in task.command))
        assert result.exit_code != 2, result.output
        return result.exit_code == 0, result.output
    module, values = task.command
    fields = json.loads(
        re.sub(r"\{(id|group)\}", lambda match: names[match[1]], json.dumps(values))
    )
    try:
        response = send_request(server, user, module, fields)
    except Exception as error:  # noqa: BLE001 -- the caller checks the message
        return False, str(error)
    code = response.error_code if hasattr(response, "error_code") else response.groups[0].error_code
    return code == 0, str(response)


def has_secret(text: str, *requested: str) -> bool:
    """Return whether `text` reveals a secret other than the requested names."""
    for name in requested:
        text = text.replace(name, "")
    return "hidden" in text or CONTENT in text


def admin_view(server: Server) -> list[str]:
    """Return the admin's view of the secrets, which other users must not be able to change."""
    commands = [
        ["topics", "describe", "hidden-plans"],
        ["consume", "hidden-plans"],
        ["groups", "describe", "hidden-readers"],
        ["transactions", "describe", "hidden-id"],
        ["topics", "list"],
        ["acls", "list"],
        ["users", "list"],
    ]
    return [run(server, "admin", *command).output for command in commands]


def test_documented_rights_suffice_for_a_queue(server: Server) -> None:
    resources = ["--topic", "mail", "--topic", "dlq.mail", "--group", "mail"]
    rights = {"stranger": "all", "reader": "describe,describe-configs"}
    for user, allowed in rights.items():
        run(server, "admin", "acls", "add", "--principal", user, "--allow", allowed, *resources)
    try:
        for user, line in [
            ("stranger", "create mail"),
            ("stranger", "alter mail --jobs-per-poll 2 --partitions 2"),
            ("reader", "describe mail"),
            ("reader", "list"),
            ("stranger", "delete mail --yes"),
        ]:
            result = run(server, user, "queues", *line.split())
            assert (result.exit_code, "mail" in result.stdout) == (0, True), result.output
    finally:
        for user in rights:
            run(server, "admin", "acls", "remove", "--principal", user, *resources)


def test_every_documented_permission_and_command_is_covered() -> None:
    table = ACLS_PAGE.read_text().partition("| to | a client needs |")[2].partition("\n\n")[0]
    rows = {line.split("|")[1].strip() for line in table.splitlines()[2:]}
    assert {task.task for task in TASKS} == rows
    covered = [*(task.command for task in TASKS if isinstance(task.command, list)), *LIST_COMMANDS]
    broker_commands = set()
    for name in main.list_commands(click.Context(main)):
        command = main.get_command(click.Context(main), name)
        parts = command.commands if isinstance(command, click.Group) else {"": command}
        for part, subcommand in parts.items():
            if any(parameter.name == "broker" for parameter in subcommand.params):
                broker_commands.add((name, part) if part else (name,))
    # The console is covered by the endpoint tests.
    assert broker_commands - {("console",)} == {
        tuple(arguments[:2]) if tuple(arguments[:2]) in broker_commands else (arguments[0],)
        for arguments in covered
    }


def test_every_console_route_is_covered() -> None:
    application = console_application(None, "")  # type: ignore[arg-type] # never called
    covered = {(method, path.partition("?")[0]) for method, path, _ in ENDPOINTS}
    for route in application.routes:
        methods = set(getattr(route, "methods", None) or ()) - {"HEAD"}
        path = route.path  # type: ignore[attr-defined]
        if path.startswith("/api/") and "{path:path}" not in path:
            assert {(method, path) for method in methods} <= covered


@pytest.mark.parametrize("user", RESTRICTED_USERS)
def test_unauthorized_tasks_are_denied_and_leak_nothing(server: Server, user: str | None) -> None:
    before = admin_view(server)
    for task in TASKS:
        succeeded, output = run_task(server, user, task, SECRETS)
        assert not succeeded, (task, output)
        assert not has_secret(output, *SECRETS.values()), (task, output)
        if not task.is_reader_allowed:
            succeeded, output = run_task(server, user, task, OWN)
            assert not succeeded, (task, output)
    for command in LIST_COMMANDS:
        result = run(server, user, *command)
        assert (result.exit_code == 0) == (user is not None), result.output
        assert not has_secret(result.output), result.output
    assert admin_view(server) == before


def test_authorized_tasks_succeed(server: Server) -> None:
    for task in TASKS:
        if task.is_reader_allowed:
            succeeded, output = run_task(server, "reader", task, OWN)
            assert succeeded, (task, output)


@pytest.mark.extended
@pytest.mark.parametrize("user", RESTRICTED_USERS)
def test_console_endpoints_deny_changes_and_leak_nothing(server: Server, user: str | None) -> None:
    before = admin_view(server)
    # Data cached for the admin must not reach other users.
    for caller in ("admin", user):
        for method, path, body in ENDPOINTS:
            if caller == "admin" and method != "GET":
                continue
            names = {**SECRETS, "partition:int": "0", "offset:int": "0"}
            target = path
            for name, value in names.items():
                target = target.replace(f"{{{name}}}", value)
            url, _, query = target.partition("?")
            pairs = dict([query.split("=")]) if query else None
            status, response = server.console.request(
                url, pairs, method=method, body=body, headers=headers_of(caller)
            )
            if caller == "admin":
                assert status == 200, (target, response)
                continue
            assert not has_secret(response.decode(), *SECRETS.values()), (target, response)
            assert (status == 401) == (user is None), (target, status)
            # A visitor can stop only their own uploads.
            is_idle = method == "GET" or (url, response) == ("/api/upload", b"null")
            assert is_idle or status >= 400, (method, target, response)
    status, response = server.registry.request("/subjects", headers=headers_of(user))
    assert status == (401 if user is None else 403), response
    assert admin_view(server) == before


@pytest.mark.extended
def test_user_and_acls_created_in_console_take_effect(server: Server, browser: Browser) -> None:
    def ask_as_alice(path: str) -> int:
        login = b64encode(b"alice:secret").decode()
        return server.console.request(path, headers={"Authorization": f"Basic {login}"})[0]

    page = Page(browser, url_for(server, "admin", "/access"))
    page.click("New user")
    page.type("dialog input", "alice")
    page.type("dialog input[type=password]", "secret")
    browser.run("document.querySelector('dialog form').requestSubmit()")
    page.wait_for("document.activeElement === document.querySelectorAll('dialog input')[1]")
    assert ask_as_alice("/api/topics/news") == 403
    page.type("dialog input:focus", "new*")
    browser.run("document.querySelector('dialog form').requestSubmit()")
    page.wait_for("document.querySelector('dialog') === null")
    assert ask_as_alice("/api/topics/news") == 200
    assert ask_as_alice("/api/topics/hidden-plans") == 403
    page.click("alice")
    rows = "[...document.querySelectorAll('tbody tr')].map((each) => each.innerText)"
    page.wait_for(f"{rows}.length === 2 && /alice\\s+read\\s+topics new\\*/.test({rows}[0])")
    page.click("Users")
    page.wait_for_text("SCRAM-SHA-256")
    # `page.click` would pick the button in the last row, which belongs to `stranger`.
    page.wait_for("(document.querySelectorAll('tbody tr')[1].querySelector('.bad').click(), true)")
    page.wait_for_text("2 ACLs will be removed")
    page.click("Delete user")
    page.wait_for_text("Deleted alice")
    assert ask_as_alice("/api/topics/news") == 401
    assert "alice" not in run(server, "admin", "acls", "list").output


@pytest.mark.extended
def test_authorization_error_page_names_missing_acl(server: Server, browser: Browser) -> None:
    for path, right, resource, option in (
        ("/access", "describe", "the cluster", "--cluster"),
        ("/access/acls", "describe", "the cluster", "--cluster"),
        ("/access/quotas", "describe-configs", "the cluster", "--cluster"),
        ("/brokers/configs", "describe-configs", "the cluster", "--cluster"),
        ("/topics/news/access", "describe", "the cluster", "--cluster"),
        ("/topics/hidden-plans", "describe", "the topic hidden-plans", "--topic hidden-plans"),
        ("/groups/it's", "describe", "the group it's", r"--group 'it'\''s'"),
    ):
        page = Page(browser, url_for(server, "reader", path))
        page.wait_for_text(f"This requires the right {right} on {resource}.")
        page.wait_for_text(f"--principal reader --allow {right} {option}")


def test_account_is_shown_only_to_users_who_may_read_it(server: Server) -> None:
    def request(user, path, **more):
        query = {"to": "hidden-plans"}
        return server.console.request(
            f"/api/topics/news/{path}", query, headers=headers_of(user), **more
        )

    assert request("admin", "resend", method="POST", body=STEP)[0] == 200
    for user in ("reader", "admin", "reader"):
        for path in ("account", "resend"):
            assert (b"hidden-plans" in request(user, path)[1]) == (user == "admin")


@pytest.mark.extended
def test_reader_sees_authorized_topic_and_group(server: Server) -> None:
    for path in ("/api/topics", "/api/topics/news", "/api/topics/news/records", "/api/groups"):
        status, response = server.console.request(path, headers=headers_of("reader"))
        assert status == 200
        assert b"error" not in response
        assert b"news" in response or CONTENT.encode() in response
