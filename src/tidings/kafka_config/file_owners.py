"""Lets the image use folders and files that were prepared for the user of one of Kafka's images.

The image starts as its own user, who owns the data of earlier releases even in a container that may
not gain privileges. `UID_SWITCHES` lend it the rights of Kafka's users, in two ways:

- The broker *becomes* the owner of a data folder that it cannot write to.
- Any program reads another owner's private file through a *copy*. So the user of the broker depends
  only on its data, and a keystore that is added later may belong to somebody else.

Outside the image, nothing here has an effect.
"""

import atexit
import os
import shutil
import subprocess
import sys
import tempfile
from functools import cache
from pathlib import Path

import click

from tidings.inputs.config_files import COLLECTION_BYTES_MAX
from tidings.kafka_config.images import UID_SWITCHES

_SHARED_MEMORY = "/dev/shm"  # noqa: S108 -- writable even with a read-only root

_PROCESS_STATUS = Path("/proc/self/status")


def is_in_image() -> bool:
    """Whether this process runs in the Tidings image."""
    return any(map(os.path.exists, UID_SWITCHES.values()))


def become_owner(folder: Path) -> None:
    """Restart this process as the owner of a folder that it cannot write to.

    This returns only if no other user is needed.

    Raises:
        UsageError: The folder needs a user that the process cannot become.
    """
    if not is_in_image():
        return
    nearest = nearest_existing(folder)
    owner, own_uid = nearest.stat().st_uid, _own_uid()
    if os.access(nearest, os.W_OK | os.X_OK) or owner == own_uid:
        return
    if (switch := _switch_to(owner)) and own_uid not in UID_SWITCHES:
        _remove_copies()
        os.execv(switch[0], [*switch, *sys.orig_argv])  # noqa: S606 -- our own path
    raise click.UsageError(
        f"User {own_uid} cannot write to {nearest}, which belongs to user {owner}. "
        f"Mount a writable volume there, or {_advice(owner)}"
    )


def readable(file: Path) -> Path:
    """Return the path of a file or, if only its owner may read it, of a copy.

    If the file does not exist, neither does the result. Copies last until the process exits.

    Raises:
        UsageError: The file needs a user whose rights the process cannot get.
    """
    if os.access(file, os.R_OK) or not is_in_image():
        return file
    nearest = nearest_existing(file)
    if nearest != file.absolute() and (not nearest.is_dir() or os.access(nearest, os.X_OK)):
        return file
    owner = nearest.stat().st_uid
    problem = f"User {_own_uid()} cannot read {nearest}, which belongs to user {owner}."
    if (switch := _switch_to(owner)) is None:
        raise click.UsageError(f"{problem} Make it readable, or {_advice(owner)}")
    copy = _copies() / file.resolve().relative_to("/")
    script = f'if [ -f "$0" ]; then exec head -c {COLLECTION_BYTES_MAX + 1} "$0"; else exit 2; fi'
    command = [*switch, "/bin/sh", "-c", script, str(file.absolute())]
    process = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)  # noqa: S603 -- our own path
    if process.returncode not in (0, 2) or len(process.stdout) > COLLECTION_BYTES_MAX:
        raise click.UsageError(f"{problem} Make {file} readable.")
    if process.returncode == 0:
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.touch(0o600)
        copy.write_bytes(process.stdout)
    return copy


def nearest_existing(path: Path) -> Path:
    """Return the absolute path, or its nearest parent that this user can see."""
    return next(filter(os.path.exists, (path.absolute(), *path.absolute().parents)))


def _own_uid() -> int:
    if sys.platform == "win32":
        return 0  # Windows reports this as the owner of every file.
    else:  # noqa: RET505 -- without it, the type checker finds unreachable code
        return os.getuid()


def _switch_to(uid: int) -> list[str] | None:
    """Return the prefix that runs a command as a user, or None if there is none that works."""
    switch = UID_SWITCHES.get(uid)
    if switch is None or not os.access(switch, os.X_OK):
        return None
    # `no-new-privileges` disables set-user-ID programs.
    is_disabled = "NoNewPrivs:\t1" in _PROCESS_STATUS.read_text(encoding="utf-8")
    return None if is_disabled else [switch, f"--reuid={uid}"]


def _advice(owner: int) -> str:
    return (
        f'run the container as that user: --user {owner}, or `user: "{owner}"` in a Compose file.'
    )


@cache
def _copies() -> Path:
    atexit.register(_remove_copies)
    return Path(tempfile.mkdtemp(prefix="tidings-copies-", dir=_SHARED_MEMORY))


def _remove_copies() -> None:
    if _copies.cache_info().currsize:
        shutil.rmtree(_copies(), ignore_errors=True)
