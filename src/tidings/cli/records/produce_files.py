"""Opens the inputs of `tidings produce`, and checks its files before anything is sent."""

import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import BinaryIO, NamedTuple, cast

import click

from tidings.cli.output import say, show_progress
from tidings.cli.records.produce_destination import Destination
from tidings.cli.records.produce_input import Input, InputSettings, is_regular
from tidings.client.loading.file_check import SurveyedFile, check_files
from tidings.client.loading.guard import Guard
from tidings.client.loading.loader import Loader, RecordRefused
from tidings.client.loading.outgoing import Outgoing, Survey, readdressed
from tidings.client.loading.resume_point import Position, ResumePoint
from tidings.client.loading.source_offsets import SourceOffsets
from tidings.client.loading.spool import SPOOL_BYTES_MAX
from tidings.errors import InvalidRequest


class OpenInput(NamedTuple):
    """One of the inputs of a load."""

    records: Input
    survey: Survey | None
    """None for a pipe, which can be read only once."""
    unit: str
    """What a message puts before a record's number. It names the file if there are several."""


def start_of(sources: Sequence[BinaryIO], position: Position | None) -> Position | None:
    """Return where a load starts, or raise UsageError if its inputs have no plain meaning."""
    if len(sources) == 1:
        return position
    first_indexes: dict[tuple[int, int] | None, int] = {}
    for index, source in enumerate(sources):
        if first_indexes.setdefault(_identity(source), index) != index:
            raise click.UsageError(
                f"--file names {_name_of(source)} twice. To send it twice, run the command twice."
            )
    # The offsets of two files may overlap, so only a count identifies their records.
    if isinstance(position, SourceOffsets):
        raise click.UsageError(
            "--resume-at lists the offsets of a load with one input. Continue that load first."
        )
    return position or ResumePoint()


def open_inputs(
    sources: Sequence[BinaryIO], settings: InputSettings, cleanup: ExitStack
) -> list[OpenInput]:
    """Open and validate the inputs. Among several, a pipe is first copied to a temporary file.

    Raises:
        InvalidRequest: A file is invalid or ambiguous.
    """
    inputs = []
    for source in sources:
        file, prefix = source, ""
        if len(sources) > 1:
            prefix = f"{_name_of(source)}: "
            if not is_regular(source):
                file = cast("BinaryIO", cleanup.enter_context(tempfile.TemporaryFile()))  # noqa: SIM115
                shutil.copyfileobj(source, file)
                file.seek(0)
        with _naming(prefix):
            records = Input(file, settings, cleanup, SPOOL_BYTES_MAX // len(sources))
            for note in records.notes:
                say(prefix + note, err=True)
            survey = (records.estimate() or _survey(records)) if records.is_repeatable else None
        inputs.append(OpenInput(records, survey, prefix + records.unit))
    return inputs


async def check_inputs(
    inputs: Sequence[OpenInput], destination: Destination, loader: Loader, guard: Guard
) -> None:
    """Raise InvalidRequest if the topic or the guard would refuse a record of a file."""
    files = []
    for records, survey, unit in inputs:
        if survey is not None:
            loader.unit = unit
            await _check_limits(loader, records, survey)
            files.append(_surveyed(records, survey, unit, destination))
    if files:
        await check_files(loader, guard, files)


def _survey(records: Input) -> Survey:
    show_progress("Checking the file…")
    try:
        return records.survey()
    finally:
        show_progress("")


async def _check_limits(loader: Loader, records: Input, survey: Survey) -> None:
    try:
        await loader.check(survey)
    except RecordRefused as error:
        if not survey.is_estimate:
            raise RecordRefused(f"{error} To go on without it, add --skip-refused.") from error
        await _check_limits(loader, records, _survey(records))


def _surveyed(records: Input, survey: Survey, unit: str, destination: Destination) -> SurveyedFile:
    def read() -> Iterator[Sequence[Outgoing]]:
        destination.unit = unit
        return (readdressed(chunk, destination.address) for chunk in records.chunks() if chunk)

    destination.unit = unit
    # The headers of a dead letter decide its partition, and the examples have no headers.
    examples = None if destination.resends else survey.examples()
    return SurveyedFile(unit, survey, examples and [*map(destination.address, examples)], read)


@contextmanager
def _naming(prefix: str) -> Iterator[None]:
    try:
        yield
    except InvalidRequest as error:
        raise InvalidRequest(f"{prefix}{error}") from error


def _identity(source: BinaryIO) -> tuple[int, int] | None:
    try:
        status = os.fstat(source.fileno())
    except OSError:  # an in-memory stream
        return None
    return status.st_dev, status.st_ino


def _name_of(source: BinaryIO) -> str:
    name = str(getattr(source, "name", "<stdin>"))
    return "standard input" if name == "<stdin>" else name
