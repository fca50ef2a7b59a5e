"""Protects files that contain secrets from other local users."""

import logging
import os
import stat
from collections.abc import Iterable
from pathlib import Path

logger = logging.getLogger(__name__)

_OTHERS_MASK = stat.S_IRWXO

_RECORD_PATTERNS = ("journal.sqlite*", "blobs")
"""The entries of a data folder that hold records. SQLite gives new files the mode of the first."""


def make_private(folder: Path) -> None:
    """Restrict a data folder to its owner, if other users have access.

    The folder holds all records and password-derived keys. Earlier releases left it world-readable.
    If it belongs to another user, as a mounted volume may, its records are restricted instead.
    """
    if os.name == "nt" or not folder.stat().st_mode & _OTHERS_MASK:
        return
    try:
        try:
            folder.chmod(stat.S_IRWXU)
        except PermissionError:
            for path in [path for pattern in _RECORD_PATTERNS for path in folder.glob(pattern)]:
                if (mode := stat.S_IMODE(path.stat().st_mode)) & _OTHERS_MASK:
                    path.chmod(mode & ~_OTHERS_MASK)
    except OSError as error:
        logger.warning("the data in %s is readable by all local users: %s", folder, error.strerror)


def warn_of_readable(files: Iterable[Path]) -> None:
    """Log a warning for each password or key file that is world-readable."""
    for file in files:
        if os.name != "nt" and file.stat().st_mode & stat.S_IROTH:
            logger.warning("the secrets in %s are readable by all local users: run chmod 600", file)
