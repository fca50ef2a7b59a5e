"""Reads and prints a group's offsets as CSV, in the format of Kafka's tool."""

import csv
import io
import re
from collections.abc import Iterable
from typing import BinaryIO

import click

from tidings.cli.output import say
from tidings.client.topics import PartitionKey
from tidings.errors import InvalidRequest
from tidings.inputs.rows.cells import split_rows
from tidings.inputs.rows.layout import declared_delimiter, detect_dialect
from tidings.inputs.text import decode_text

OFFSETS_FILE_BYTES_MAX = 64 * 1024 * 1024

_SAMPLE_LINES = 100
_COLUMNS = ["topic", "partition", "offset"]
_INTEGER = re.compile(r"[0-9]{1,19}")


def say_csv(rows: Iterable[Iterable[object]]) -> None:
    """Print rows as CSV, without a header."""
    text = io.StringIO()
    csv.writer(text, lineterminator="\n").writerows(rows)
    for line in text.getvalue().split("\n")[:-1]:
        say(line)


def read_offsets(file: BinaryIO, group: str) -> dict[PartitionKey, int]:
    """Parse a CSV file with the columns topic, partition and offset, and an optional header.

    When Kafka's tool exports several groups, it adds the group as the first column. Rows for other
    groups are skipped.

    Raises:
        ClickException: A line is invalid, or the file has no offsets for the group.
    """
    data = file.read(OFFSETS_FILE_BYTES_MAX + 1)
    if len(data) > OFFSETS_FILE_BYTES_MAX:
        raise click.ClickException(
            f"The file is too large (limit: {OFFSETS_FILE_BYTES_MAX} bytes)."
        )
    try:
        lines = list(io.StringIO(decode_text(data), newline=None))
        declared = declared_delimiter(lines[0]) if lines else None
        if declared is not None:
            lines[0] = "\n"
        rows = list(split_rows(lines, detect_dialect(lines[:_SAMPLE_LINES], declared)))
    except (UnicodeDecodeError, InvalidRequest) as error:
        raise click.ClickException(f"Cannot read the file: {error}") from error
    offsets: dict[PartitionKey, int] = {}
    for row in rows:
        cells = [cell.strip() for cell in row.cells[: row.width]]
        if row is rows[0] and [cell.lower() for cell in cells[-3:]] == _COLUMNS:
            continue
        is_regular = len(cells) == rows[0].width and len(cells) in (3, 4)
        if not is_regular or not all(map(_INTEGER.fullmatch, cells[-2:])):
            raise click.ClickException(
                f"Line {row.line} is not topic,partition,offset: {','.join(row.cells)!r}"
            )
        *owner, topic, partition, offset = cells
        if owner not in ([], [group]):
            continue
        if offsets.setdefault((topic, int(partition)), int(offset)) != int(offset):
            raise click.ClickException(f"Line {row.line} repeats partition {partition} of {topic}.")
    if not offsets:
        raise click.ClickException(f"The file has no offsets for {group}.")
    return offsets
