"""The environment variables of the apache/kafka, confluentinc/cp-kafka and bitnami/kafka images."""

import re
from collections.abc import Mapping
from pathlib import Path

from tidings.cli.settings.kafka.properties import Properties
from tidings.cli.settings.resolution import read_text
from tidings.inputs.paths import without_quotes

SECRETS = Path("/etc/kafka/secrets")
"""Where Apache's and Confluent's images look for keystores and their passwords."""

BITNAMI_CERTIFICATES = (
    Path("/opt/bitnami/kafka/config/certs"),
    Path("/bitnami/kafka/config/certs"),
)

MOUNTED_CONFIGS = (
    Path("/mnt/shared/config/server.properties"),
    Path("/bitnami/kafka/config/server.properties"),
)
"""Config file mount points in the Apache and Bitnami images. Variables override these files."""

BITNAMI_JAAS_FILE = Path("/opt/bitnami/kafka/config/kafka_jaas.conf")
"""Bitnami's image generates this file from its variables, unless one is mounted there."""

JAAS_FILE = "java.security.auth.login.config"
"""A JVM system property, treated here as a broker property."""

_JAAS_OPTION = re.compile(rf"-D{re.escape(JAAS_FILE)}=(\S+)")

_SET_BY_KUBERNETES = re.compile(
    r"KAFKA_(?:\w+_)?(?:SERVICE_HOST|SERVICE_PORT\w*|PORT_\d+_(?:TCP|UDP)\w*)=.*|\w+_PORT=tcp://.*"
)
"""Variables that every pod gets in a namespace with a Service named `kafka` or `kafka-…`."""


def add_environment(properties: Properties, environment: Mapping[str, str]) -> None:
    """Add the properties that one of Kafka's images would derive from the environment."""
    for file in MOUNTED_CONFIGS:
        if file.is_file():
            properties.add_file(file)
    # Bitnami's KAFKA_CFG_ variables override the plain ones.
    for variable in sorted(environment, key=lambda name: name.startswith("KAFKA_CFG_")):
        value = without_quotes(environment[variable])
        if variable == "CLUSTER_ID":
            properties.add(variable, value, variable)
        elif variable.startswith("KAFKA_") and not _SET_BY_KUBERNETES.fullmatch(
            f"{variable}={value}"
        ):
            name = variable.removeprefix("KAFKA_").removeprefix("CFG_")
            properties.add(re.sub("_+", "_", name), value, variable)
    _add_jaas_file(properties)
    _add_secrets(properties)
    _add_bitnami_certificates(properties)


def _add_jaas_file(properties: Properties) -> None:
    options = properties.get("opts")
    if options is not None and (match := _JAAS_OPTION.search(options.value)):
        properties.take("opts")
        if Path(match[1]) != BITNAMI_JAAS_FILE:
            properties.add(JAAS_FILE, match[1], options.source)
    if properties.get(JAAS_FILE) is None and BITNAMI_JAAS_FILE.is_file():
        properties.add(JAAS_FILE, str(BITNAMI_JAAS_FILE), str(BITNAMI_JAAS_FILE))


def _add_secrets(properties: Properties) -> None:
    for store in ("keystore", "truststore"):
        if name := properties.take(f"ssl.{store}.filename"):
            properties.add(f"ssl.{store}.location", str(SECRETS / name.value), name.source)
    for secret in ("key", "keystore", "truststore"):
        if name := properties.take(f"ssl.{secret}.credentials"):
            properties.add(f"ssl.{secret}.password", read_text(SECRETS / name.value), name.source)


def _add_bitnami_certificates(properties: Properties) -> None:
    folder = next((folder for folder in BITNAMI_CERTIFICATES if folder.is_dir()), None)
    if folder is None or properties.get("ssl.keystore.location"):
        return
    store_type = properties.take("tls.type")
    suffix = store_type.value.lower() if store_type else "jks"
    files = {"keystore": f"keystore.{suffix}", "truststore": f"truststore.{suffix}"}
    if suffix == "pem":
        files["key"] = "keystore.key"
    for store, name in files.items():
        if (file := folder / f"kafka.{name}").is_file():
            properties.add(f"ssl.{store}.location", str(file), str(file))
    if password := properties.take("certificate.password"):
        properties.add("ssl.key.password", *password)
        if suffix != "pem":
            properties.add("ssl.truststore.password", *password)
    if client_auth := properties.take("tls.client.auth"):
        properties.add("ssl.client.auth", *client_auth)
    elif properties.get("ssl.client.auth") is None:
        properties.add("ssl.client.auth", "required", "the default of KAFKA_TLS_CLIENT_AUTH")
