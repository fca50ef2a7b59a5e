"""The files that git and file managers leave in any folder. Tidings never reads or deletes them."""

from contextlib import suppress
from pathlib import Path

_NAMES = frozenset(
    {
        *(".gitkeep", ".keep", ".gitignore", ".gitattributes"),
        *(".ds_store", ".localized", "icon\r", ".fseventsd", ".spotlight-v100", ".temporaryitems"),
        *(".directory", ".hidden"),
        *("desktop.ini", "thumbs.db"),
    }
)

_PREFIXES = ("._", ".trash")
"""macOS keeps the attributes of a file in `._NAME` on file systems that have none."""


def list_folder(folder: Path) -> list[Path]:
    """Return the sorted contents of a folder, without the ignored files."""
    return sorted(path for path in folder.iterdir() if not _is_ignored(path.name.lower()))


def remove_folder(folder: Path) -> None:
    """Delete a folder's tree, except for the ignored files and the folders that contain them."""
    for path in list_folder(folder):
        if path.is_dir() and not path.is_symlink():
            remove_folder(path)
        else:
            path.unlink()
    with suppress(OSError):
        folder.rmdir()


def _is_ignored(name: str) -> bool:
    return name in _NAMES or name.startswith(_PREFIXES)
