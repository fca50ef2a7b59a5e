"""What each of Kafka's container images does when no variable says otherwise.

A broker cannot know which image a Compose file was written for, so it honors the volumes, users and
paths of all of them. docs/reference/image.md shows this table.
"""

from collections.abc import Mapping
from typing import NamedTuple

DEFAULT_PORT = 9092
"""The port of Kafka's default listener."""

KAFKA_VOLUME = "/var/lib/kafka/data"
"""The data volume that Apache's and Confluent's images declare."""

OWN_VOLUME = "/data"
"""The volume that our image declares, which is also its working directory."""


class KafkaImage(NamedTuple):
    """The defaults of one image."""

    name: str
    uid: int
    """The user that runs Kafka, and so owns the bind mounts that were prepared for the image."""
    volumes: Mapping[str, str]
    """Maps each mount point that keeps Kafka's data to the folder for our data folder."""
    binds_advertised_ports: bool
    """Whether `listeners` defaults to the advertised ports, instead of `DEFAULT_PORT`."""
    start_scripts: tuple[str, ...]
    """Compose files with a custom command finish by calling one of these."""
    tools: str
    """The path of a tool, with `{}` for its name."""
    writable_folders: tuple[str, ...]
    """Where start scripts can write, besides the volumes."""
    config_files: tuple[str, ...] = ()
    """Where a `server.properties` can be mounted."""


def _in_place(*volumes: str) -> dict[str, str]:
    return {volume: volume for volume in volumes}


CONFLUENT = KafkaImage(
    name="confluentinc/cp-kafka",
    uid=1000,
    volumes=_in_place(KAFKA_VOLUME, "/var/lib/kafka"),
    binds_advertised_ports=True,
    start_scripts=("/etc/confluent/docker/launch",),
    tools="/usr/bin/{}",
    writable_folders=(
        *("/etc/confluent", "/etc/confluent/docker", "/etc/kafka", "/etc/kafka/secrets"),
        *("/home/appuser", "/var/log/confluent", "/var/log/kafka"),
    ),
)

BITNAMI = KafkaImage(
    name="bitnami/kafka",
    uid=1001,
    volumes=_in_place("/bitnami/kafka", "/bitnami/kafka/data") | {"/bitnami": "/bitnami/kafka"},
    binds_advertised_ports=False,
    start_scripts=(
        "/entrypoint.sh",
        "/run.sh",
        "/opt/bitnami/scripts/kafka/entrypoint.sh",
        "/opt/bitnami/scripts/kafka/run.sh",
    ),
    tools="/opt/bitnami/kafka/bin/{}.sh",
    writable_folders=(
        *("/bitnami/kafka/config", "/docker-entrypoint-initdb.d", "/opt/bitnami"),
        *("/opt/bitnami/kafka", "/opt/bitnami/kafka/config", "/opt/bitnami/kafka/logs"),
    ),
    config_files=(
        "/opt/bitnami/kafka/config/server.properties",
        "/bitnami/kafka/config/server.properties",
    ),
)

APACHE = KafkaImage(
    name="apache/kafka",
    uid=1000,
    volumes=_in_place(KAFKA_VOLUME, "/tmp/kraft-combined-logs", "/tmp/kafka-logs"),  # noqa: S108 -- Kafka's choice
    binds_advertised_ports=True,
    start_scripts=("/etc/kafka/docker/run", "/etc/kafka/docker/launch"),
    tools="/opt/kafka/bin/{}.sh",
    writable_folders=(
        *("/etc/kafka", "/etc/kafka/docker", "/etc/kafka/secrets", "/home/appuser"),
        *("/mnt/shared/config", "/opt/kafka", "/opt/kafka/config", "/usr/logs"),
    ),
    config_files=("/mnt/shared/config/server.properties",),
)

WURSTMEISTER = KafkaImage(
    name="wurstmeister/kafka",
    uid=0,
    volumes=_in_place("/kafka"),
    binds_advertised_ports=False,
    start_scripts=("/usr/bin/start-kafka.sh",),
    tools="/opt/kafka/bin/{}.sh",
    writable_folders=(),
    config_files=("/opt/kafka/config/server.properties",),
)

IMAGES = (CONFLUENT, BITNAMI, APACHE, WURSTMEISTER)
"""If several volumes are mounted, the first in this order gets the data."""

VOLUMES = {volume: folder for image in IMAGES for volume, folder in image.volumes.items()}
"""The volumes of all images."""

UID_SWITCHES = {image.uid: f"/usr/libexec/tidings/uid-{image.uid}" for image in IMAGES if image.uid}
"""Our image's set-user-ID copies of `setpriv`, by owner. There is none for root."""


def image_of(variable: str) -> KafkaImage:
    """Return an image that reads a variable. Only Bitnami's variables can be told apart."""
    return BITNAMI if variable.startswith("KAFKA_CFG_") else CONFLUENT
