"""The environment variables of Kafka's container images, and the files mounted into them."""

import os
import re
from collections.abc import Mapping
from pathlib import Path

import click

from tidings.inputs.paths import without_quotes
from tidings.kafka_config.file_owners import readable
from tidings.kafka_config.files import read_text
from tidings.kafka_config.images import IMAGES
from tidings.kafka_config.properties import Properties
from tidings.kafka_config.topics import CREATE_TOPICS

SECRETS = Path("/etc/kafka/secrets")
"""Where Apache's and Confluent's images look for keystores and their passwords."""

BITNAMI_CERTIFICATES = (
    Path("/opt/bitnami/kafka/config/certs"),
    Path("/bitnami/kafka/config/certs"),
)

MOUNTED_CONFIGS = [Path(file) for image in IMAGES for file in image.config_files]
"""Variables override these files."""

BITNAMI_INIT_SCRIPTS = Path("/docker-entrypoint-initdb.d")

DOCKER_SOCKET = Path("/var/run/docker.sock")
"""If this is mounted, wurstmeister/kafka asks Docker for its published port. Tidings never does."""

_OTHER_VARIABLES = (
    "CLUSTER_ID",
    "BROKER_ID_COMMAND",
    "CUSTOM_INIT_SCRIPT",
    "HOSTNAME_COMMAND",
    "PORT_COMMAND",
    "RACK_COMMAND",
)
"""The variables of the images that do not start with `KAFKA_`."""

_COMMAND_OUTPUT = re.compile(r"_\{(\w+_COMMAND)\}")
"""wurstmeister/kafka replaces this by the output of a shell command."""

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
        try:
            if readable(file).is_file():
                properties.add_file(file)
        except PermissionError as error:
            raise click.UsageError(f"Cannot read {file}: {error.strerror}.") from error
    add_variables(properties, environment)
    _reject_command_output(properties)
    _add_unsupported(properties)
    _add_jaas_file(properties)
    _add_secrets(properties)
    _add_bitnami_certificates(properties)


def add_variables(properties: Properties, environment: Mapping[str, str]) -> None:
    """Add the properties that the variables state themselves, without reading any file."""
    # Bitnami's KAFKA_CFG_ variables override the plain ones.
    for variable in sorted(environment, key=lambda name: name.startswith("KAFKA_CFG_")):
        value = without_quotes(environment[variable])
        if variable in _OTHER_VARIABLES:
            properties.add(variable, value, variable)
        elif variable.startswith("KAFKA_") and not _SET_BY_KUBERNETES.fullmatch(
            f"{variable}={value}"
        ):
            name = variable.removeprefix("KAFKA_").removeprefix("CFG_")
            properties.add(re.sub("_+", "_", name), value, variable)
    _split_topics(properties, environment)


def _reject_command_output(properties: Properties) -> None:
    for _, value in properties.unused():
        if match := _COMMAND_OUTPUT.search(value.value):
            raise value.error(f"Tidings does not run {match[1]}. Replace {match[0]} by its value.")


def _split_topics(properties: Properties, environment: Mapping[str, str]) -> None:
    properties.take("create.topics.separator")
    if topics := properties.get(CREATE_TOPICS):
        # As in the shell's IFS, each character is a separator.
        separators = environment.get("KAFKA_CREATE_TOPICS_SEPARATOR", ",")
        lines = topics.value.translate(dict.fromkeys(map(ord, separators), "\n"))
        properties.add(CREATE_TOPICS, lines, topics.source)


def _add_unsupported(properties: Properties) -> None:
    """Add a property for each feature of an image that Tidings lacks, so that it gets a warning."""
    options = properties.get("opts")
    if options is not None and "-javaagent" in options.value:
        properties.add("java.agent", options.value, f"-javaagent in {options.source}")
    if any(BITNAMI_INIT_SCRIPTS.glob("*.sh")):
        properties.add("init.scripts", "mounted", str(BITNAMI_INIT_SCRIPTS))
    ports = ("advertised.port", "listeners", "advertised.listeners")
    if not any(map(properties.get, ports)) and os.path.ismount(DOCKER_SOCKET):
        properties.add("docker.socket", "mounted", str(DOCKER_SOCKET))


def _add_jaas_file(properties: Properties) -> None:
    options = properties.get("opts")
    if options is not None and (match := _JAAS_OPTION.search(options.value)):
        properties.take("opts")
        if Path(match[1]) != BITNAMI_JAAS_FILE:
            properties.add(JAAS_FILE, match[1], options.source)
    if properties.get(JAAS_FILE) is None and readable(BITNAMI_JAAS_FILE).is_file():
        properties.add(JAAS_FILE, str(BITNAMI_JAAS_FILE), str(BITNAMI_JAAS_FILE))


def _add_secrets(properties: Properties) -> None:
    for store in ("keystore", "truststore"):
        if name := properties.take(f"ssl.{store}.filename"):
            properties.add(f"ssl.{store}.location", str(SECRETS / name.value), name.source)
    for secret in ("key", "keystore", "truststore"):
        if name := properties.take(f"ssl.{secret}.credentials"):
            properties.add(f"ssl.{secret}.password", read_text(SECRETS / name.value), name.source)


def _bitnami_certificate_folder(keystore: str) -> Path | None:
    for folder in BITNAMI_CERTIFICATES:
        # Below a private folder, only the owner can tell whether a path exists.
        if os.path.isdir(folder) or readable(folder / keystore).is_file():  # noqa: PTH112
            return folder
    return None


def _add_bitnami_certificates(properties: Properties) -> None:
    store_type = properties.get("tls.type")
    suffix = store_type.value.lower() if store_type else "jks"
    folder = _bitnami_certificate_folder(f"kafka.keystore.{suffix}")
    if folder is None or properties.get("ssl.keystore.location"):
        return
    properties.take("tls.type")
    files = {"keystore": f"keystore.{suffix}", "truststore": f"truststore.{suffix}"}
    if suffix == "pem":
        files["key"] = "keystore.key"
    for store, name in files.items():
        if readable(file := folder / f"kafka.{name}").is_file():
            properties.add(f"ssl.{store}.location", str(file), str(file))
    if password := properties.take("certificate.password"):
        properties.add("ssl.key.password", *password)
        if suffix != "pem":
            properties.add("ssl.truststore.password", *password)
    if client_auth := properties.take("tls.client.auth"):
        properties.add("ssl.client.auth", *client_auth)
    elif properties.get("ssl.client.auth") is None:
        properties.add("ssl.client.auth", "required", "the default of KAFKA_TLS_CLIENT_AUTH")
