"""Reads the files that a configuration names, even if they belong to a Kafka image's user."""

import os
from pathlib import Path

import click

from tidings.inputs.config_files import CONFIG_BYTES_MAX, read_config_text


def readable_path(file: Path) -> Path:
    """Return the path of a file or, in the image, of a copy if another user keeps it private."""
    if os.access(file, os.R_OK):
        return file
    from tidings.kafka_config.file_owners import readable  # noqa: PLC0415 -- rare

    return readable(file)


def read_text(file: Path, bytes_max: int = CONFIG_BYTES_MAX) -> str:
    """Return the contents of a file that a setting names; raise UsageError if it is unreadable."""
    try:
        return read_config_text(readable_path(file), bytes_max)
    except OSError as error:
        raise click.UsageError(f"Cannot read {file}: {error.strerror}.") from error
    except UnicodeDecodeError as error:
        raise click.UsageError(f"{file} is not valid UTF-8. Save it as UTF-8.") from error
