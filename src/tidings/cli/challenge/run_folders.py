"""The folders in which `tidings challenge` saves its runs."""

import contextlib
import os
import time
from pathlib import Path

import click


def make_run_folder(path: Path | None) -> Path:
    """Create the folder `path` if it is missing. Without a path, create a timestamped one.

    Raises:
        click.UsageError: The folder cannot be created.
    """
    if path is None:
        store = _make_in(Path("store"), time.strftime("%Y%m%dT%H%M%S"))
        _point_to(store)
        return store
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise _cannot_make(path, error) from error
    return path


def _make_in(folder: Path, name: str) -> Path:
    store = folder / name
    try:
        store.mkdir(parents=True)
    except FileExistsError:
        return _make_in(folder, f"{name}-{os.getpid()}")
    except OSError as error:
        raise _cannot_make(store, error) from error
    return store


def _cannot_make(store: Path, error: OSError) -> click.UsageError:
    return click.UsageError(
        f"Cannot create {store}: {error.strerror}. Choose another folder with --store."
    )


def _point_to(store: Path) -> None:
    """Point the `latest` symlink at `store`, as Maelstrom does, if symlinks are supported."""
    new = store.with_name(f"latest-{os.getpid()}")
    with contextlib.suppress(OSError):
        new.symlink_to(store.name)
        new.replace(store.with_name("latest"))
