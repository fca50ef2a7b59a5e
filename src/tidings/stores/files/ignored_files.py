"""The files that git and file managers leave in any folder. Tidings never reads or deletes them."""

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


def _is_ignored(name: str) -> bool:
    return name in _NAMES or name.startswith(_PREFIXES)
