"""Starts the brokers that Kafka's tests request. Usage: launcher.py PORT POSTGRES_ADDRESS FOLDER.

A connection sends one JSON line that specifies a broker (see BrokerProcess.java). A forked child
translates Kafka's properties into options and becomes `tidings serve`, with the connection as its
stdout. Forking saves the imports, which take longer than most tests.
"""

# ruff: noqa: T201 -- the runner and the JVM read what this prints

import asyncio
import contextlib
import gc
import hashlib
import importlib
import json
import os
import pkgutil
import socketserver
import sys
from pathlib import Path

import asyncpg

import tidings.cli.broker.serve
from tests.support.servers.databases import postgres_url
from tidings.cli.settings.serve import FIELDS
from tidings.inputs.config_type import Treatment
from tidings.kafka.apis import APIS
from tidings.kafka.configs.broker_configs import BROKER_CONFIGS
from tidings.kafka.server.server import Server
from tidings.protocol.security.settings import MECHANISMS
from tidings.protocol.wire.schema import request_class, response_class

PRELOADED_PACKAGES = ("tidings.kafka", "tidings.stores.postgres", "tidings.stores.sqlite")

SECURITY_PROPERTIES = {
    "SSL": (
        "ssl.keystore.location",
        "ssl.keystore.certificate.chain",
        "ssl.keystore.key",
        "ssl.key.password",
        "ssl.truststore.certificates",
        "ssl.truststore.location",
        "ssl.truststore.password",
        "ssl.client.auth",
    ),
    "SASL": ("sasl.enabled.mechanisms", "connections.max.reauth.ms"),
}
"""Properties that have the same name in Tidings, by the protocol that uses them."""

_SERVER_RULES = "RULE:^O=A server,CN=.*$/server/,RULE:^O=A .*,CN=super-user$/server/"

MAPPING_RULES = {
    "kafka.api.SslEndToEndAuthorizationTest$TestPrincipalBuilder": f"{_SERVER_RULES},DEFAULT",
    "kafka.api.SslAdminIntegrationTest$TestPrincipalBuilder": (
        f"{_SERVER_RULES},RULE:^O=A .*,CN=client$/client/,RULE:^.*$/ANONYMOUS/"
    ),
}
"""The principal mapping rules that replace each test's principal builder class."""

_SETTING_OF_FIELD = {field: setting for setting, field in FIELDS.items()}


def settings_of(specification) -> dict[str, str]:
    """Return a broker's settings by name, except for its store."""
    properties, listeners = specification["properties"], specification["listeners"]
    settings = {
        "node_id": properties["node.id"],
        "port": "0",
        "metrics_port": str(specification["metrics_port"]),
        "listen": ",".join(
            "{name}={protocol}://127.0.0.1:{port}".format(**listener) for listener in listeners
        ),
        "advertise": ",".join(
            "{name}=localhost:{port}".format(**listener) for listener in listeners
        ),
        **dict.fromkeys(("console", "schema_registry", "tables"), "false"),
    }
    for name, value in properties.items():
        if name in BROKER_CONFIGS and BROKER_CONFIGS[name].field:
            settings[_SETTING_OF_FIELD[BROKER_CONFIGS[name].field]] = value
    authorizer = properties.get("authorizer.class.name")
    # The tests of SCRAM requests use a plug-in that ignores ACLs.
    if authorizer and not authorizer.endswith("$TestStandardAuthorizer"):
        # Superusers require a listener with a login. No test connects to this one.
        settings["listen"] += ",UNUSED=SASL_PLAINTEXT://127.0.0.1:0"
        settings["super_users"] = f"User:harness;{properties.get('super.users', '')}"
        allows_everyone = properties.get("allow.everyone.if.no.acl.found", "false")
        settings["allow_everyone_if_no_acl_found"] = allows_everyone
    for listener in listeners:
        settings |= _security_settings(listener, properties)
    return settings


def _security_settings(listener, properties) -> dict[str, str]:
    prefix = f"listener.name.{listener['name'].lower()}."
    values = {
        name: value
        for protocol, names in SECURITY_PROPERTIES.items()
        if protocol in listener["protocol"]
        for name in names
        if (value := properties.get(prefix + name, properties.get(name)))
    }
    if listener["protocol"] == "SASL_SSL" and prefix + "ssl.client.auth" not in properties:
        values.pop("ssl.client.auth", None)
    if rules := MAPPING_RULES.get(properties.get("principal.builder.class")):
        values |= {"ssl.principal.mapping.rules": rules} if listener["protocol"] == "SSL" else {}
    if mechanisms := values.get("sasl.enabled.mechanisms"):
        supported = [name for name in mechanisms.split(",") if name in MECHANISMS]
        values["sasl.enabled.mechanisms"] = ",".join(supported) or mechanisms
    return {(prefix + name).replace(".", "_"): value for name, value in values.items()}


def dynamic_configs(properties) -> dict[str, str]:
    """Return the properties that Tidings takes only from IncrementalAlterConfigs."""
    return {
        name: value
        for name, value in properties.items()
        if (config := BROKER_CONFIGS.get(name))
        and config.is_changeable
        and config.treatment is Treatment.OBEYED
        and not config.field
        and value != config.default
    }


async def _database_url(address: str, name: str) -> str:
    """Create a cluster's database if it is missing, and drop those of finished tests."""
    url = postgres_url(address)
    connection = await asyncpg.connect(url)
    try:
        await connection.execute("SELECT pg_advisory_lock(1)")
        rows = await connection.fetch("SELECT datname FROM pg_database WHERE datname LIKE 'c\\_%'")
        existing = [row["datname"] for row in rows]
        if name not in existing:
            for finished in existing:
                with contextlib.suppress(asyncpg.ObjectInUseError):
                    await connection.execute(f"DROP DATABASE {finished}")
            await connection.execute(f"CREATE DATABASE {name} STRATEGY FILE_COPY")
    finally:
        await connection.close()
    return url.replace("/postgres?", f"/{name}?")


def _use_principals(listeners) -> None:
    """Emulate `principal.builder.class`, with which Kafka's tests name plaintext clients."""
    principals = {listener["name"].upper(): listener["principal"] for listener in listeners}
    connection = Server._connection

    def connection_with_principal(self, listener, *arguments, **options):
        principal = principals.get(listener.name.upper())
        return connection(self, listener, *([principal] if principal else arguments), **options)

    Server._connection = connection_with_principal


class _Launch(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        line = self.rfile.readline()
        if not line:
            return  # The runner checks whether the port is open.
        specification = json.loads(line)
        properties = specification["properties"]
        settings = settings_of(specification)
        name = "c_" + hashlib.sha256(specification["cluster"].encode()).hexdigest()[:16]
        if specification["broker_count"] == 1 and "broker.rack" not in properties:
            settings["data"] = str(Path(sys.argv[3], name))
        else:
            settings["store"] = asyncio.run(_database_url(sys.argv[2], name))
            settings["rack"] = properties.get("broker.rack", "")
        os.environ |= {f"TIDINGS_SERVE_{key.upper()}": value for key, value in settings.items()}
        if "SASL" in settings["listen"]:
            os.environ["TIDINGS_USERS"] = "\n".join(map(":".join, specification["users"].items()))
        _use_principals(specification["listeners"])
        os.dup2(self.connection.fileno(), sys.stdout.fileno())
        launch = {"pid": os.getpid(), "dynamic_configs": dynamic_configs(properties)}
        print(json.dumps(launch), flush=True)
        tidings.cli.main(["serve"])


class _Launcher(socketserver.ForkingTCPServer):
    allow_reuse_address = True


def main() -> None:
    for package in map(importlib.import_module, PRELOADED_PACKAGES):
        for module in pkgutil.walk_packages(package.__path__, f"{package.__name__}."):
            importlib.import_module(module.name)
    for api in APIS:
        request_class(api.module, api.highest)
        response_class(api.module, api.highest)
    gc.freeze()
    with _Launcher(("127.0.0.1", int(sys.argv[1])), _Launch) as launcher:
        print("The launcher is ready.", flush=True)
        launcher.serve_forever()


if __name__ == "__main__":
    main()
