"""Click parameter types, built on the parsers in `tidings.inputs`."""

import math
import os
from collections.abc import Callable, Mapping, Sequence
from fractions import Fraction
from pathlib import Path
from typing import IO, Any, cast

import click

from tidings.errors import InvalidRequest
from tidings.inputs.addresses import read_address, read_addresses, read_host
from tidings.inputs.numbers import read_partition_count
from tidings.inputs.paths import MEMORY_URL, read_path, read_place, without_quotes
from tidings.inputs.quantities import SECOND, read_duration, read_size
from tidings.kafka_config.files import readable_path

_Context = click.Context | None
_Parameter = click.Parameter | None


class Integer(click.IntRange):
    """An integer in a range."""

    name = "integer"


class Size(click.IntRange):
    """A size in bytes: `67108864`, `64MiB` or `64MB`."""

    name = "size"

    def convert(self, value: object, param: _Parameter, ctx: _Context) -> int:
        """See `click.ParamType`."""
        try:
            size = read_size(value) if isinstance(value, str) else None
        except InvalidRequest as error:
            self.fail(str(error), param, ctx)
        return super().convert(cast("int", value if size is None else size), param, ctx)


class WholeDuration(click.IntRange):
    """An integer number of milliseconds, minutes or another unit: `604800000` or `7d`."""

    name = "duration"

    def __init__(self, unit: Fraction, min: int = 1, max: int | None = 2**31 - 1) -> None:  # noqa: A002
        """`unit` is the unit of numbers without a suffix, expressed in seconds."""
        super().__init__(min, max)
        self._unit = unit

    def convert(self, value: object, param: _Parameter, ctx: _Context) -> int:
        """See `click.ParamType`."""
        duration = _duration(self, value, self._unit, param, ctx)
        if duration is None:
            return super().convert(cast("int", value), param, ctx)
        if duration.denominator != 1:
            self.fail(f"{value!r} is more precise than this setting allows.", param, ctx)
        return super().convert(int(duration), param, ctx)


class Duration(click.FloatRange):
    """A duration in seconds or another unit: `0.5`, `500ms`."""

    name = "duration"

    def __init__(
        self,
        min: float = 0,  # noqa: A002 -- as click calls it
        *,
        min_open: bool = False,
        unit: Fraction = SECOND,
    ) -> None:
        """`unit` is the unit of numbers without a suffix, expressed in seconds."""
        super().__init__(min=min, min_open=min_open)
        self._unit = unit

    def convert(self, value: object, param: _Parameter, ctx: _Context) -> float:
        """See `click.ParamType`."""
        duration = _duration(self, value, self._unit, param, ctx)
        written = cast("float", value if duration is None else duration)
        number = super().convert(written, param, ctx)
        if not math.isfinite(number):
            self.fail(f"{value!r} is not a valid duration.", param, ctx)
        return number


def _duration(
    kind: click.ParamType[float],
    value: object,
    unit: Fraction,
    param: _Parameter,
    ctx: _Context,
) -> Fraction | None:
    """Convert a value that has a unit suffix; None if it has none."""
    if not isinstance(value, str):
        return None
    sign = -1 if value.startswith("-") else 1
    try:
        seconds = read_duration(value[1:] if value.startswith(("-", "+")) else value)
    except InvalidRequest as error:
        kind.fail(str(error), param, ctx)
    return None if seconds is None else sign * seconds / unit


class Word(click.Choice):  # type: ignore[type-arg] # see Value
    """A case-insensitive choice."""

    def __init__(self, words: Sequence[str], also: Mapping[str, str] | None = None) -> None:
        """Accept `words`, and the aliases that `also` maps to them."""
        super().__init__(words, case_sensitive=False)
        self._also = also or {}

    def convert(self, value: str, param: _Parameter, ctx: _Context) -> str:
        """See `click.ParamType`."""
        word = value.strip()
        choice: str = super().convert(self._also.get(word.lower(), word), param, ctx)
        return choice


class ParsedValue(click.ParamType):  # type: ignore[type-arg] # older versions of click have no parameter
    """A value parsed by a function that raises `InvalidRequest` on invalid input."""

    def __init__(self, name: str, read: Callable[[str], object]) -> None:
        """`name` is the type's name in help texts."""
        self.name = name
        self._read = read

    def convert(self, value: object, param: _Parameter, ctx: _Context) -> object:
        """See `click.ParamType`."""
        if not isinstance(value, str):
            return value
        try:
            return self._read(value)
        except InvalidRequest as error:
            self.fail(str(error), param, ctx)


HOST = ParsedValue("host", read_host)
ADDRESS = ParsedValue("host:port", read_address)
BROKERS = ParsedValue("host:port,…", read_addresses)
PARTITION_COUNT = ParsedValue("integer", read_partition_count)


class FilePath(click.Path):
    """A path, without surrounding quotes and with `~` expanded."""

    def __init__(
        self, *, exists: bool = False, file_okay: bool = True, dir_okay: bool = True
    ) -> None:
        """See `click.Path`."""
        super().__init__(exists=exists, file_okay=file_okay, dir_okay=dir_okay, path_type=Path)

    def convert(
        self, value: str | os.PathLike[str], param: _Parameter, ctx: _Context
    ) -> str | bytes | os.PathLike[str]:
        """See `click.ParamType`."""
        try:
            path = read_path(value)
            is_input_file = self.exists and not self.dir_okay
            return super().convert(readable_path(path) if is_input_file else path, param, ctx)
        except InvalidRequest as error:
            self.fail(str(error), param, ctx)


class InputFile(click.File):
    """An open input file, with the path syntax of `FilePath`; `-` is stdin."""

    def __init__(self) -> None:
        super().__init__("rb")

    def convert(self, value: Any, param: _Parameter, ctx: _Context) -> IO[Any]:  # noqa: ANN401
        """See `click.ParamType`."""
        if isinstance(value, str) and value != "-":
            try:
                value = str(read_path(value))
            except InvalidRequest as error:
                self.fail(str(error), param, ctx)
        return super().convert(value, param, ctx)


def _read_data_folder(text: str) -> Path | str:
    """Return the folder, or `MEMORY_URL`."""
    folder = read_place(text)
    if folder is None:
        return MEMORY_URL
    if folder.exists() and not folder.is_dir():
        raise InvalidRequest(f"{folder} is a file, not a folder.")
    return folder


DATA_FOLDER = ParsedValue("path", _read_data_folder)


class EnvironmentOption(click.Option):
    """An option whose environment variable may be empty, or quoted as with `docker --env-file`."""

    def value_from_envvar(self, ctx: click.Context) -> Any:  # noqa: ANN401 -- click's signature
        """Return the unquoted value, or None if the variable is unset or empty."""
        value = super().value_from_envvar(ctx)
        return (without_quotes(value) or None) if isinstance(value, str) else value
