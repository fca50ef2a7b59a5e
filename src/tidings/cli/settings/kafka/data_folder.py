"""Chooses the data folder for a broker started with a Kafka configuration."""

import os
from pathlib import Path

import click

from tidings.cli.settings.kafka.translation import Translation

VOLUMES = (Path("/var/lib/kafka/data"), Path("/var/lib/kafka"), Path("/bitnami/kafka"))
"""The usual data volume mount points in Compose files for Kafka images."""

_KAFKA_MARKERS = ("meta.properties", "data/meta.properties")
"""Marker files that identify a Kafka log directory."""


def data_folder(translation: Translation, default: Path, *, is_container: bool) -> Path:
    """Resolve `default` against Kafka's log directory or data volume, if there is one.

    Raises:
        UsageError: The directory holds Kafka's own data. Starting empty would look like data loss.
    """
    if translation.log_dirs is not None and translation.log_dirs.items():
        parent = Path(translation.log_dirs.items()[0])
    elif is_container and (volume := next(filter(os.path.ismount, VOLUMES), None)):
        parent = volume
    else:
        return default
    if any((parent / marker).exists() for marker in _KAFKA_MARKERS):
        raise click.UsageError(
            f"{parent} holds the data of Apache Kafka, which Tidings cannot read. Use an empty "
            "volume, or choose another folder with --data or TIDINGS_SERVE_DATA. MirrorMaker can "
            "copy the records."
        )
    return parent / default
