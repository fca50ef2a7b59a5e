"""The properties that Kafka's tools pass to their client, from a file, options and variables.

Each property of the Java clients is in one of three classes. Those that decide what is read,
written or trusted are *honored*, or else *refused*. The rest only *tune* a Java client. One file
often serves all tools, so a property that a tool's kind of client does not read has no effect, as
in Kafka. A name that no Java client knows gets a warning. `make clients` checks that the classes
cover Kafka's names.
"""

import os
import re
import ssl
from collections.abc import Mapping
from dataclasses import replace
from enum import Enum
from pathlib import Path

import click

from tidings.cli.output import warn
from tidings.client.security import ClientSecurity, security_of
from tidings.errors import InvalidRequest
from tidings.inputs.paths import read_path
from tidings.inputs.properties import read_properties
from tidings.kafka_config.files import read_text, readable_path
from tidings.protocol.security.jaas import read_login_modules


class ClientKind(Enum):
    """The Java client that a tool uses."""

    ADMIN = "admin"
    CONSUMER = "consumer"
    PRODUCER = "producer"


CLIENT_ID_BYTES_MAX = 2**15 - 1

_HONORED = re.compile(
    r"bootstrap\.servers|client\.id|security\.protocol|default\.api\.timeout\.ms|max\.block\.ms"
    r"|sasl\.(mechanisms?|jaas\.config|username|password)"
    r"|ssl\.((key|trust)store|key|ca|certificate)\..*"
    r"|ssl\.(protocol|enabled\.protocols|endpoint\.identification\.algorithm)"
    r"|group\.id|isolation\.level|auto\.offset\.reset|enable\.auto\.commit"
    r"|allow\.auto\.create\.topics|exclude\.internal\.topics|max\.request\.size"
)

_TUNING = re.compile(
    r".*\.(ms|bytes)|retries|batch\.size|buffer\.memory|max\.poll\.records|check\.crcs"
    r"|client\.(dns\.lookup|rack)|metadata\.recovery\.strategy|metrics\..*|enable\.metrics\.push"
    r"|max\.in\.flight\.requests\.per\.connection|partitioner\.adaptive\.partitioning\.enable"
    r"|metadata\.cluster\.check\.enable|partitioner\.rack\.aware"
    r"|compression\.\w+\.level|group\.protocol|internal\..*|share\..*"
    r"|ssl\.((key|trust)manager\.algorithm|provider|secure\.random\.implementation)"
    # The producer always has the strongest guarantees.
    r"|acks|enable\.idempotence"
    # Kafka's tools overwrite these.
    r"|compression\.type|(key|value)\.(de)?serializer"
    # These belong to mechanisms that are refused.
    r"|sasl\.(kerberos|oauthbearer|login\.refresh)\..*"
)

_REFUSED_BY_ALL = (
    *("config.providers", "metric.reporters", "security.providers", "ssl.engine.factory.class"),
    *("sasl.client.callback.handler.class", "sasl.login.callback.handler.class"),
    *("sasl.login.class", "ssl.cipher.suites"),
)

_REFUSED = {
    ClientKind.ADMIN: (*_REFUSED_BY_ALL, "bootstrap.controllers"),
    ClientKind.CONSUMER: (
        *(*_REFUSED_BY_ALL, "interceptor.classes", "group.instance.id"),
        *("group.remote.assignor", "partition.assignment.strategy"),
    ),
    ClientKind.PRODUCER: (
        *(*_REFUSED_BY_ALL, "interceptor.classes", "partitioner.class", "partitioner.ignore.keys"),
        *("transactional.id", "transaction.two.phase.commit.enable"),
    ),
}
"""The properties that each kind of client refuses, unless they are empty or false."""

_JVM_VARIABLES = ("JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "KAFKA_OPTS", "_JAVA_OPTIONS")
"""The variables with options for the JVM. Later ones take precedence."""

_TLS_VERSIONS = {"TLSv1.2": ssl.TLSVersion.TLSv1_2, "TLSv1.3": ssl.TLSVersion.TLSv1_3}


def is_known(name: str) -> bool:
    """Whether a property is in one of the classes."""
    is_refused = any(name in names for names in _REFUSED.values())
    return is_refused or bool(_HONORED.fullmatch(name) or _TUNING.fullmatch(name))


def check_properties(properties: Mapping[str, str], kind: ClientKind) -> None:
    """Raise UsageError for the refused properties, and warn about unknown ones."""
    names = [name for name in _REFUSED[kind] if properties.get(name, "") not in ("", "false")]
    if names:
        raise click.UsageError(
            f"Unsupported client properties: {', '.join(names)}. Remove them, or use Kafka's tool."
        )
    for name in properties:
        if not is_known(name):
            warn(f"{name} is not a property of Kafka's clients, and has no effect.")


def read_properties_file(file: Path | None) -> dict[str, str]:
    """Return the properties in a file, if there is one, or raise UsageError."""
    try:
        return {} if file is None else read_properties(read_text(file))
    except InvalidRequest as error:
        raise click.UsageError(f"In {file}: {error}") from error


def boolean_of(properties: Mapping[str, str], name: str) -> bool:
    """Return a boolean property whose default is true, or raise UsageError."""
    value = properties.get(name, "true").lower()
    if value not in ("true", "false"):
        raise click.UsageError(f"{name} must be true or false, not {value!r}.")
    return value == "true"


def integer_of(properties: Mapping[str, str], name: str) -> int | None:
    """Return a non-negative integer property, or None if it is not set; or raise UsageError."""
    value = properties.get(name)
    if value is not None and not re.fullmatch("[0-9]{1,19}", value):
        raise click.UsageError(f"{name} must be a non-negative integer, not {value!r}.")
    return None if value is None else int(value)


def client_security(properties: Mapping[str, str], default_client_id: str) -> ClientSecurity:
    """Return the identity and the TLS settings of a client, or raise UsageError."""
    client_id = properties.get("client.id", default_client_id)
    if len(client_id.encode(errors="replace")) > CLIENT_ID_BYTES_MAX:
        raise click.UsageError(f"client.id is too long (limit: {CLIENT_ID_BYTES_MAX} bytes).")
    try:
        complete = _jvm_defaults(properties) | dict(properties)
        if complete.get("security.protocol", "").upper().endswith("SSL"):
            for name, value in complete.items():
                if name.startswith("ssl.") and name.endswith(".location") and value:
                    complete[name] = str(readable_path(read_path(value)))
        security = security_of(complete)
    except InvalidRequest as error:
        raise click.UsageError(f"Invalid client properties: {error}") from error
    if security.tls is not None:
        _limit_versions(security.tls, properties)
    return replace(security, client_id=client_id)


def _jvm_defaults(properties: Mapping[str, str]) -> dict[str, str]:
    """Return the login and the truststore that Java's system properties name."""
    options = " ".join(os.environ.get(variable, "") for variable in _JVM_VARIABLES)
    system = dict(re.findall(r"(?:^|\s)-D([\w.]+)=(\S*)", options))
    defaults = {}
    has_login = properties.get("security.protocol", "").upper().startswith("SASL")
    jaas_file = system.get("java.security.auth.login.config")
    if has_login and jaas_file and not {"sasl.jaas.config", "sasl.username"} & properties.keys():
        modules = read_login_modules(read_text(Path(jaas_file)))
        module = next((item for item in modules if item.section == "KafkaClient"), None)
        if module is None:
            raise InvalidRequest(f"{jaas_file} has no KafkaClient section")
        defaults = {f"sasl.{key}": module.options.get(key, "") for key in ("username", "password")}
    has_authorities = any(name.startswith("ssl.ca.") for name in properties)
    if "javax.net.ssl.trustStore" in system and not has_authorities:
        defaults["ssl.truststore.location"] = system["javax.net.ssl.trustStore"]
        password = system.get("javax.net.ssl.trustStorePassword")
        if password and "ssl.truststore.location" not in properties:
            defaults["ssl.truststore.password"] = password
    return defaults


def _limit_versions(context: ssl.SSLContext, properties: Mapping[str, str]) -> None:
    enabled = properties.get("ssl.enabled.protocols") or ",".join(_TLS_VERSIONS)
    newest = _TLS_VERSIONS.get(properties.get("ssl.protocol", ""), ssl.TLSVersion.TLSv1_3)
    versions = [_TLS_VERSIONS[name] for name in _TLS_VERSIONS if name in enabled]
    if not (versions := [version for version in versions if version <= newest]):
        raise click.UsageError(
            "ssl.enabled.protocols and ssl.protocol must allow TLSv1.2 or TLSv1.3."
        )
    context.minimum_version, context.maximum_version = min(versions), max(versions)
