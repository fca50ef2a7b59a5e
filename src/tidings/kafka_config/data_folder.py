"""Chooses the data folder of a broker with a Kafka configuration.

Compose carries a container's anonymous volumes over when it replaces the container. Kafka's images
declare one at `KAFKA_VOLUME`, and ours at `OWN_VOLUME`: at Kafka's path, it would hide data in a
volume that is mounted further up. Data that has no other volume goes there.
"""

import logging
import os
import re
from pathlib import Path

import click

from tidings.kafka_config.file_owners import is_in_image, nearest_existing
from tidings.kafka_config.images import KAFKA_VOLUME, OWN_VOLUME, VOLUMES
from tidings.kafka_config.translation import Translation

logger = logging.getLogger(__name__)

_KAFKA_MARKERS = ("meta.properties", "*/meta.properties")
"""Patterns for the file that identifies a Kafka log directory."""

_MOUNTS = Path("/proc/self/mountinfo")

_ANONYMOUS_SOURCE = re.compile(r".*/volumes/[0-9a-f]{64}(/_data)?")
"""How Docker, Podman and containerd name the folder of an anonymous volume."""


def data_folder(translation: Translation, default: Path, *, is_container: bool) -> Path:
    """Resolve `default` against Kafka's log directory or data volume, if there is one.

    Among the volumes and the working directory, one that already has a data folder is preferred.

    Raises:
        UsageError: The directory holds Kafka's own data. Starting empty would look like data loss.
    """
    if translation.log_dirs is not None and translation.log_dirs.items():
        parent = Path(translation.log_dirs.items()[0])
        if parent.is_relative_to(KAFKA_VOLUME):
            parent = _persistent(parent, default)
    elif is_container:
        parent = _volume(default)
    else:
        return default
    if parent != Path() and _has_kafka_data(parent):
        raise click.UsageError(
            f"{parent} holds the data of Apache Kafka, which Tidings cannot read. Use an empty "
            "volume, or choose another folder with --data or TIDINGS_SERVE_DATA. MirrorMaker can "
            "copy the records."
        )
    return parent / default


def _volume(default: Path) -> Path:
    mounted = [Path(folder) for volume, folder in VOLUMES.items() if os.path.ismount(volume)]
    parents = [*dict.fromkeys(mounted), _persistent(Path(), default)]
    # Unlike Path.is_dir, this does not fail on a volume that another user keeps private.
    with_data = [parent for parent in parents if os.path.isdir(parent / default)]  # noqa: PTH112
    # `compose down` drops an anonymous volume, so one that the user mounts later must replace it.
    chosen = next((parent for parent in with_data if not _is_anonymous(parent)), parents[0])
    for other in with_data:
        if other != chosen:
            logger.warning(
                "the data in %s is not used, because there is a volume for %s. Choose with "
                "TIDINGS_SERVE_DATA",
                (other / default).absolute(),
                chosen / default,
            )
    return chosen


def _persistent(parent: Path, default: Path) -> Path:
    """Return `parent`, or the image's volume if new data in `parent` would be in no volume."""
    if not is_in_image() or os.path.isdir(parent / default):  # noqa: PTH112 -- see above
        return parent
    nearest = nearest_existing(parent)
    is_mounted = any(map(os.path.ismount, (nearest, *nearest.parents)[:-1]))
    return parent if is_mounted else Path(OWN_VOLUME)


def _is_anonymous(folder: Path) -> bool:
    """Whether a folder is the image's volume, and the user has mounted nothing there."""
    if not is_in_image() or folder.absolute() != Path(OWN_VOLUME):
        return False
    mounts = (line.split()[3:5] for line in os.fsdecode(_MOUNTS.read_bytes()).splitlines())
    sources = {target: source for source, target in mounts}
    return bool(_ANONYMOUS_SOURCE.fullmatch(sources.get(OWN_VOLUME, "")))


def _has_kafka_data(folder: Path) -> bool:
    try:
        return any(any(folder.glob(marker)) for marker in _KAFKA_MARKERS)
    except PermissionError:
        return False  # `become_owner` reports this, or restarts the check as the owner.
