"""The options of `tidings trouble` for input files, which are read as `tidings produce` does."""

import os
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from functools import wraps
from itertools import chain, zip_longest
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from tidings.cli.administration.schemas import registration_body
from tidings.cli.client_options import split_pair
from tidings.cli.output import say, warn
from tidings.cli.records import produce_input
from tidings.cli.settings.values import FilePath
from tidings.client.loading.outgoing import Encoder, Encoders
from tidings.embedded import NewRecord
from tidings.errors import InvalidRequest
from tidings.inputs.rows.formats import detect_format
from tidings.inputs.rows.model import RowOptions
from tidings.inputs.text import read_separator
from tidings.system import extras
from tidings.topics.names import name_refusal
from tidings.trouble.supervision.inputs import READERS
from tidings.trouble.supervision.inputs.direct import DirectInput

_FILE = FilePath(exists=True, dir_okay=False)


class InputFile(NamedTuple):
    """A value of `--input`."""

    path: Path
    topic: str = ""


class _InputFileType(FilePath):
    """`FILE`, or `TOPIC=FILE` unless a file has that whole name."""

    def convert(  # type: ignore[override] # the path comes with its topic
        self, value: str, param: click.Parameter | None, ctx: click.Context | None
    ) -> InputFile:
        topic, _, name = value.partition("=")
        if not name or name_refusal(topic) or os.path.lexists(value):
            topic, name = "", value
        return InputFile(Path(os.fsdecode(super().convert(name, param, ctx))), topic)


class InputOptions(NamedTuple):
    """The values of `--input` and related options."""

    input_paths: tuple[InputFile, ...]
    input_key: str | None
    key_separator: str | None
    input_json: bool
    input_header: tuple[str, ...]
    input_schema: tuple[Path, ...]
    input_message: tuple[str, ...]
    input_key_schema: tuple[Path, ...]

    def without_direct_input(self) -> tuple[InputOptions, DirectInput | None]:
        """Return the options for records, and the input of other files, such as `.http` files.

        Raises:
            click.UsageError, InvalidRequest: The options or a file are invalid.
        """
        readers = {
            file.path: READERS[suffix]
            for file in self.input_paths
            if (suffix := file.path.suffix.lower()) in READERS and not file.topic
        }
        if not readers:
            return self, None
        read, *others = dict.fromkeys(readers.values())
        if others or len(readers) < len(self.input_paths) or any(self[1:]):
            raise click.UsageError(
                f"Give each {next(iter(readers)).suffix} file once, and without other kinds of "
                "files or --input-… options. To fill a topic before the start, use --setup."
            )
        return self._replace(input_paths=()), read(list(readers), say)

    def read(self, topics: Sequence[str]) -> InputFiles:
        """Read the file of each of the first topics.

        Raises:
            click.UsageError, InvalidRequest: The options or a file are invalid.
        """
        self._check(len(topics))
        schemas = _Schemas()
        records = {
            topic: self._read_file(file.path, encoders)
            for file, topic, encoders in zip(
                self.input_paths, topics, self._register(topics, schemas), strict=False
            )
        }
        return InputFiles(records, schemas.records)

    def schemas_of(self, topics: Sequence[str]) -> list[NewRecord]:
        """Return the schemas that `read` would return for other topics, with the same ids."""
        schemas = _Schemas()
        self._register(topics, schemas)
        return schemas.records

    def _register(self, topics: Sequence[str], schemas: _Schemas) -> list[Encoders]:
        return [
            Encoders(
                schemas.register(f"{topic}-key", key_schema, None) if key_schema else None,
                schemas.register(f"{topic}-value", schema, message) if schema else None,
            )
            for topic, schema, message, key_schema in zip_longest(
                topics[: len(self.input_paths)],
                self.input_schema,
                self.input_message,
                self.input_key_schema,
            )
        ]

    def _check(self, source_count: int) -> None:
        file_count = len(self.input_paths)
        has_keys = self.input_key or self.key_separator
        for is_invalid, message in (
            (file_count > source_count, "Each --input needs --source, in the same order."),
            (not file_count and any(self), "--key-separator and --input-… options need --input."),
            (self.input_key and self.key_separator, "Use either --input-key or --key-separator."),
            (self.input_json and has_keys, "With --input-json, each line has its own key."),
            (
                max(len(self.input_schema), len(self.input_key_schema)) > file_count,
                "Each --input-schema or --input-key-schema needs --input, in the same order.",
            ),
            (
                len(self.input_message) > len(self.input_schema),
                "Each --input-message needs --input-schema, in the same order.",
            ),
            (
                self.input_key_schema and not (has_keys or self.input_json),
                "--input-key-schema needs --input-key, --key-separator or --input-json.",
            ),
        ):
            if is_invalid:
                raise click.UsageError(message)

    def _read_file(self, path: Path, encoders: Encoders) -> list[NewRecord]:
        line_format = "jsonl" if self.input_key else produce_input.LINES
        if not self.key_separator and _is_json_document(path):
            line_format = "json"
        settings = produce_input.InputSettings(
            format=produce_input.RECORDS if self.input_json else line_format,
            key_field=self.input_key,
            constant_key=None,
            key_separator=read_separator(self.key_separator) if self.key_separator else None,
            rows=RowOptions(),
            encoders=encoders,
            splits_binary=bool(self.key_separator),
            binary_remedy="Write such records as `tidings consume --json` prints them, and add "
            "--input-json.",
        )
        headers = [(name, os.fsencode(text)) for name, text in map(split_pair, self.input_header)]
        try:
            with path.open("rb") as file, ExitStack() as cleanup:
                records = [
                    NewRecord(line.value, line.key, (*line.headers, *headers), line.timestamp_ms)
                    for line in chain(*produce_input.Input(file, settings, cleanup).chunks())
                ]
        except InvalidRequest as error:
            raise InvalidRequest(f"--input {path}: {error}") from error
        if not records:
            raise InvalidRequest(f"--input: {path} has no records. Add at least one.")
        for warning in encoders.warnings():
            warn(warning)
        return records


def _is_json_document(path: Path) -> bool:
    """Whether `tidings produce` would take a file for JSON, rather than for lines."""
    if path.suffix.lower() != ".json" or not path.is_file():
        return False
    with path.open("rb") as file:
        return detect_format(path.name, file) == "json"


class InputFiles(NamedTuple):
    """The contents of the input files."""

    records: dict[str, list[NewRecord]]
    """By topic."""
    schemas: list[NewRecord]
    """The records of a registry that has their schemas."""


class _Schemas:
    """A registry in memory. Each run's registry starts with its records, and so with its ids."""

    def __init__(self) -> None:
        self.records: list[NewRecord] = []

    def register(self, subject: str, path: Path, message: str | None) -> Encoder:
        """Register the schema in a file, and return its encoder."""
        extras.REGISTRY.require("An input schema")
        # These are slow to import.
        from tidings.data.schemas.encoding import SchemaEncoder  # noqa: PLC0415
        from tidings.services.registry.requests import RegistryError, Request  # noqa: PLC0415
        from tidings.services.registry.routes import handle  # noqa: PLC0415
        from tidings.services.registry.state import Registry  # noqa: PLC0415

        registry = Registry()

        def register_body(name: str, body: object) -> int:
            data = msgspec.json.encode(body)
            request = Request("POST", ["subjects", name, "versions"], body=data)
            for key, value in handle(registry, request).records:
                registry.catalog.apply(key, value)
                self.records.append(NewRecord(value, key))
            return registry.version(name, "latest").version

        try:
            for record in self.records:
                registry.catalog.apply(record.key or b"", record.value)
            with path.open("rb") as file:
                register_body(subject, registration_body(file, None, (), register_body))
            schema = registry.version(subject, "latest")
            return SchemaEncoder(schema, registry.parser.parse(schema), message)
        except (RegistryError, ValueError) as error:
            raise InvalidRequest(f"{path}: {error}") from error
        except click.UsageError as error:  # It offers --type, which only `tidings schemas` has.
            raise InvalidRequest(
                f"{path}: cannot detect the schema format. Give an Avro file the suffix .avsc, a "
                "Protobuf file the suffix .proto, or a JSON schema the keyword $schema."
            ) from error


def input_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options for input files. The command receives them as `files`, an `InputOptions`."""

    @wraps(command)
    def with_files(**arguments: Any) -> Any:  # noqa: ANN401 -- those of the command
        files = InputOptions(*map(arguments.pop, InputOptions._fields))
        return command(files=files, **arguments)

    options = [
        click.option(
            "--input",
            "input_paths",
            multiple=True,
            type=_InputFileType(exists=True, dir_okay=False),
            metavar="[TOPIC=]FILE",
            help="Write this file's lines, or the items of a .json file, to the topic that the "
            "application reads, or to TOPIC or --source. The command is restarted if it exits "
            "before processing them all. Can be repeated, once for each source. The requests of a "
            ".http file are sent to the application instead.",
        ),
        click.option(
            "--input-key",
            metavar="FIELD",
            help="Use this JSON field of each input line as its record key. Order is checked per "
            "key.",
        ),
        click.option(
            "--key-separator",
            metavar="TEXT",
            help=r"Split input lines into key and value at this separator, such as ':' or '\t'.",
        ),
        click.option(
            "--input-json",
            is_flag=True,
            help="Each input line is a record with key, value and headers, as printed by `tidings "
            "consume --json`.",
        ),
        click.option(
            "--input-header",
            multiple=True,
            metavar="NAME=VALUE",
            help="Add a header to all input records. Can be repeated.",
        ),
        click.option(
            "--input-schema",
            multiple=True,
            type=_FILE,
            help="Register the Avro, Protobuf or JSON schema in this file, and serialize the "
            "input's JSON values with it. Can be repeated, once for each --input.",
        ),
        click.option(
            "--input-message",
            multiple=True,
            metavar="NAME",
            help="The Protobuf message type for --input-schema. Can be repeated.",
        ),
        click.option(
            "--input-key-schema", multiple=True, type=_FILE, help="Like --input-schema, for keys."
        ),
    ]
    for option in reversed(options):
        with_files = option(with_files)
    return with_files
