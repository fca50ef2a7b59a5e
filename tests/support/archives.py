"""Unpacks the archives that the tests bring along."""

import tarfile
from pathlib import Path


def extract_all(archive: tarfile.TarFile, folder: Path) -> None:
    """Extract with the `data` filter if Python has it. Debian 12's Python 3.11.2 does not."""
    archive.extraction_filter = getattr(tarfile, "data_filter", None)
    archive.extractall(folder)
