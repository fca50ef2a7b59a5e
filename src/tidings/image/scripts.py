"""Installs the image's scripts, and creates the folders that Kafka's images have."""

import shlex
import shutil
import sys
from pathlib import Path

from tidings.image import health_check
from tidings.image.tools import TOOL_MODULES
from tidings.kafka_config.images import IMAGES, OWN_VOLUME, UID_SWITCHES, VOLUMES

_CONFLUENT_HOOKS = ("configure", "ensure")
"""Testcontainers and Compose files edit these scripts, which run before the broker starts."""

_ZOOKEEPER = r"""echo "Tidings needs no ZooKeeper. Its port is open only for wait strategies." >&2
port=$(sed -n 's/^clientPort=//p' "$1")
exec nc -dkl "${port:-2181}" >/dev/null"""

_SOURCED_FILES = (
    "/etc/confluent/docker/bash-config",
    *(f"/etc/kafka/docker/{name}" for name in ("bash-config", "configure", "configureDefaults")),
)


def scripts() -> dict[str, str]:
    """Return the shell commands of each script, by absolute path."""
    start = _program("entrypoint")
    by_path = {
        "/usr/bin/tidings-entrypoint": start,
        "/usr/bin/tidings-healthcheck": _exec(sys.executable, "-I", "-S", health_check.__file__),
        "/usr/bin/cub": _program("cub"),
        "/usr/bin/ub": _program("cub"),
        "/usr/bin/zookeeper-server-start": _ZOOKEEPER,
        **dict.fromkeys(_SOURCED_FILES, "# Start scripts source this file."),
        **{f"/etc/confluent/docker/{hook}": "set -e" for hook in _CONFLUENT_HOOKS},
        "/etc/confluent/docker/run": "\n".join(
            [
                "set -e",
                *(f'"$(dirname "$0")/{hook}"' for hook in _CONFLUENT_HOOKS),
                'exec "$(dirname "$0")/launch" "$@"',
            ]
        ),
    }
    for image in IMAGES:
        by_path |= dict.fromkeys(image.start_scripts, start)
    for tool in TOOL_MODULES:
        if tool.startswith("kafka-"):
            # The images with a `bin` folder of their own have it on the PATH.
            for pattern in ("/usr/bin/{}.sh", *(image.tools for image in IMAGES)):
                by_path[pattern.format(tool)] = _program(tool)
    return by_path


def _program(name: str) -> str:
    return _exec(sys.executable, "-P", "-m", "tidings.image", name)


def _exec(*command: str) -> str:
    return f'exec {shlex.join(command)} "$@"'


def install_scripts(root: Path) -> None:
    """Write the scripts below `root`."""
    for path, commands in scripts().items():
        script = root / path.lstrip("/")
        script.parent.mkdir(parents=True, exist_ok=True)
        script.write_text(f"#!/bin/sh\n{commands}\n", encoding="utf-8")
        script.chmod(0o755)


def install_image(user: str) -> None:
    """Prepare the root file system of the image for `user`. Only the Dockerfile calls this."""
    install_scripts(Path("/"))
    writable = [folder for image in IMAGES for folder in image.writable_folders]
    for folder in map(Path, (OWN_VOLUME, *VOLUMES.values(), *writable)):
        # A new volume gets the owner and mode of its mount point, and `--user` may name anybody.
        folder.mkdir(parents=True, exist_ok=True)
        shutil.chown(folder, user)
        folder.chmod(0o1777)
    for hooks in map(Path, ("/etc/confluent/docker", "/etc/kafka/docker")):
        for path in (hooks, *hooks.iterdir()):
            # `appuser`, and any user whom the image does not know, are in root's group.
            shutil.chown(path, user, "root")
            path.chmod(0o775)
    for uid, switch in UID_SWITCHES.items():
        Path(switch).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy("/usr/bin/setpriv", switch)
        shutil.chown(switch, uid, user)
        Path(switch).chmod(0o4550)
