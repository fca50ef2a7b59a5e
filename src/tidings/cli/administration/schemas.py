"""`tidings schemas`: manages the subjects of any Confluent-compatible schema registry."""

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import BinaryIO

import click
import msgspec

from tidings.cli.administration.proto_imports import ProtoImports
from tidings.cli.client_options import json_option, or_of_group
from tidings.cli.confirmation import confirm
from tidings.cli.output import say, say_json, say_table, say_text, warn
from tidings.cli.security_options import connection_options, http_security_settings
from tidings.cli.settings.values import EnvironmentOption, InputFile, ParsedValue, Word
from tidings.errors import Unavailable
from tidings.inputs.quantities import counted
from tidings.inputs.text import decode_text
from tidings.inputs.urls import read_http_url
from tidings.services.registry.remote import UrlRegistry
from tidings.services.registry.requests import RegistryError, Request
from tidings.system import extras
from tidings.types import Json

SCHEMA_BYTES_MAX = 16 * 1024 * 1024

_TYPES = {".avsc": "AVRO", ".avro": "AVRO", ".proto": "PROTOBUF"}
_AVRO_ONLY = ("record", "enum", "fixed", "map")


def _registry_options[Command: Callable[..., object]](command: Command) -> Command:
    option = click.option(
        "--schema-registry",
        "url",
        cls=EnvironmentOption,
        type=ParsedValue("url", read_http_url),
        default="http://127.0.0.1:8081",
        show_default=True,
        envvar="TIDINGS_SCHEMA_REGISTRY",
        show_envvar=True,
        callback=or_of_group,
        help="The URL of the schema registry.",
    )
    return option(connection_options(json_option(command)))


def _schema_options[Command: Callable[..., object]](command: Command) -> Command:
    options = [
        click.argument("subject"),
        click.argument("file", type=InputFile()),
        click.option(
            "--type",
            "schema_type",
            type=Word(("avro", "protobuf", "json"), {"jsonschema": "json", "proto": "protobuf"}),
            help="The schema format. Default: from the file name or the content.",
        ),
        click.option(
            "--reference",
            "references",
            multiple=True,
            metavar="NAME=SUBJECT@VERSION",
            help="A referenced schema, imported as NAME. Can be repeated.",
        ),
        click.option(
            "--proto-path",
            "-I",
            "proto_paths",
            multiple=True,
            type=click.Path(exists=True, file_okay=False, path_type=Path),
            help="A folder with the files that a .proto file imports. Can be repeated. "
            "Default: the current folder, and that of FILE.",
        ),
    ]
    for option in reversed(options):
        command = option(command)
    return command


_VERSION = click.IntRange(1, 2**31 - 1)


@click.group()
@_registry_options
def schemas(**_of_commands: object) -> None:
    """List, show, register, check and delete schemas, and set their compatibility."""


@schemas.command(name="list")
@_registry_options
def list_subjects(*, url: str, as_json: bool) -> None:
    """List the subjects with their latest versions."""
    registry = _Registry(url)
    latest = [
        registry.call("GET", "subjects", subject, "versions", "latest")
        for subject in sorted(registry.call("GET", "subjects"))
    ]
    rows = [
        (schema["subject"], schema["version"], schema["id"], schema.get("schemaType", "AVRO"))
        for schema in latest
    ]
    if as_json:
        say_json(
            [dict(zip(("subject", "version", "id", "type"), row, strict=True)) for row in rows]
        )
    else:
        say_table(("SUBJECT", "VERSION", "ID", "TYPE"), rows)


@schemas.command()
@click.argument("subject")
@click.option("--version", type=_VERSION, help="The schema version. Default: the latest.")
@_registry_options
def show(*, subject: str, version: int | None, url: str, as_json: bool) -> None:
    """Print a schema of SUBJECT."""
    schema = _Registry(url).call("GET", "subjects", subject, "versions", str(version or "latest"))
    if as_json:
        say_json(schema)
        return
    say(f"{subject} version {schema['version']}, id {schema['id']}", err=True)
    try:
        say_text(msgspec.json.format(schema["schema"]))
    except ValueError:  # Protobuf
        say_text(schema["schema"].replace("\r\n", "\n").rstrip("\n"), keep="\n\t")


@schemas.command()
@_schema_options
@_registry_options
def register(
    *,
    subject: str,
    file: BinaryIO,
    schema_type: str | None,
    references: Sequence[str],
    proto_paths: Sequence[Path],
    url: str,
    as_json: bool,
) -> None:
    """Register the schema in FILE under SUBJECT. Registering it again changes nothing."""
    registry = _Registry(url)
    body = registration_body(file, schema_type, references, registry.register_import, proto_paths)
    schema_id = registry.call("POST", "subjects", subject, "versions", body=body)["id"]
    version = registry.call("POST", "subjects", subject, body=body)["version"]
    if as_json:
        say_json({"subject": subject, "version": version, "id": schema_id})
    else:
        say(f"registered {subject} version {version}, id {schema_id}")


@schemas.command()
@_schema_options
@_registry_options
def check(
    *,
    subject: str,
    file: BinaryIO,
    schema_type: str | None,
    references: Sequence[str],
    proto_paths: Sequence[Path],
    url: str,
    as_json: bool,
) -> None:
    """Check that the schema in FILE is compatible with SUBJECT. If not, exit with status 1."""
    registry = _Registry(url)
    body = registration_body(file, schema_type, references, registry.version_of_import, proto_paths)
    result = registry.call(
        "POST", "compatibility", "subjects", subject, "versions", body=body, flag="verbose"
    )
    if subject not in registry.call("GET", "subjects"):
        warn(f"subject {subject} does not exist, so there is nothing to compare with.")
    if as_json:
        say_json(result)
    else:
        say("compatible" if result["is_compatible"] else "incompatible")
        for message in [*result.get("messages", ()), *result.get("notes", ())]:
            say(f"  {message}")
    click.get_current_context().exit(0 if result["is_compatible"] else 1)


@schemas.command()
@click.argument("subject", required=False)
@click.option("--set", "level", metavar="LEVEL", help="Set the level, such as FULL or NONE.")
@click.option("--default", "resets", is_flag=True, help="Remove the level that was set.")
@_registry_options
def compatibility(
    *, subject: str | None, level: str | None, resets: bool, url: str, as_json: bool
) -> None:
    """Show or change the compatibility level of SUBJECT, or else the registry's default."""
    if level is not None and resets:
        raise click.UsageError("--set and --default cannot be combined.")
    registry = _Registry(url)
    path = ("config",) if subject is None else ("config", subject)
    if level is not None:
        registry.call("PUT", *path, body={"compatibility": level.upper()})
    elif resets:
        registry.call("DELETE", *path, ignores_status=404)
    effective = registry.call("GET", *path, flag="defaultToGlobal")["compatibilityLevel"]
    if as_json:
        say_json({"subject": subject, "compatibility": effective})
    else:
        say(effective)


@schemas.command()
@click.argument("subject")
@click.option("--version", type=_VERSION, help="Delete only this version.")
@click.option(
    "--permanent",
    is_flag=True,
    help="Also delete the schema ids. Records that were written with them can no longer be "
    "decoded.",
)
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt of --permanent.")
@_registry_options
def delete(
    *, subject: str, version: int | None, permanent: bool, yes: bool, url: str, as_json: bool
) -> None:
    """Delete SUBJECT. Existing records can still be decoded, unless --permanent is given."""
    registry = _Registry(url)
    path = ["subjects", subject, *(("versions", str(version)) if version else ())]
    name = f"version {version} of {subject}" if version else subject
    if permanent:
        if not yes:
            confirm(f"Permanently delete {name}?")
        # A registry requires a soft delete before a permanent delete.
        registry.call("DELETE", *path, ignores_status=404)
    deleted = registry.call("DELETE", *path, flag="permanent" if permanent else None)
    versions = deleted if isinstance(deleted, list) else [deleted]
    if as_json:
        say_json({"subject": subject, "versions": versions})
    else:
        say(f"deleted {name}" + ("" if version else f" ({counted(len(versions), 'version')})"))


class _Registry:
    def __init__(self, url: str) -> None:
        self._registry = UrlRegistry(url, http_security_settings())

    def register_import(self, subject: str, body: Json) -> int:
        """Register an imported file, and return its version."""
        try:
            self.call("POST", "subjects", subject, "versions", body=body)
        except click.ClickException as error:
            raise click.ClickException(f"Cannot register the import {subject}: {error}") from error
        version = self.version_of_import(subject, body)
        say(f"registered the import {subject} version {version}", err=True)
        return version

    def version_of_import(self, subject: str, body: Json) -> int:
        """Look up an imported file."""
        schema = self.call("POST", "subjects", subject, body=body, ignores_status=404)
        if schema is None:
            raise click.ClickException(
                f"The import {subject} is new or has changed. Check and register it first, under "
                f"the subject {subject}."
            )
        return int(schema["version"])

    def call(
        self,
        method: str,
        *path: str,
        body: Json = None,
        flag: str | None = None,
        ignores_status: int | None = None,
    ) -> Json:
        """Return the parsed response, or raise ClickException."""
        if not all(path):
            raise click.UsageError("The subject is empty.")
        data = b"" if body is None else msgspec.json.encode(body)
        request = Request(method, path, {flag: ["true"]} if flag else {}, data)
        try:
            return msgspec.json.decode(self._registry.call(request).body)
        except RegistryError as error:
            if error.status == ignores_status:
                return None
            hint = ". Name its folder with --proto-path." if "File not found" in str(error) else ""
            raise click.ClickException(f"{error} (error code {error.code}){hint}") from error
        except Unavailable as error:
            hint = "Start a broker with `tidings serve`, or name a registry with --schema-registry."
            if not extras.REGISTRY.is_installed():
                hint += f" {extras.REGISTRY.missing_message('The registry of `tidings serve`')}"
            raise click.ClickException(f"{error}. {hint}") from error
        except ValueError as error:
            raise click.ClickException("The response is not from a schema registry.") from error


def registration_body(
    file: BinaryIO,
    schema_type: str | None,
    references: Sequence[str],
    version_of: Callable[[str, Json], int],
    proto_paths: Sequence[Path] = (),
) -> Json:
    """Return the body of a request that registers the schema in a file.

    `version_of` is called with the subject and the body of each local file that it imports.
    """
    text, path = _text_of(file), Path(str(getattr(file, "name", "")))
    schema_type = (schema_type or _TYPES.get(path.suffix.lower()) or _type_of(text)).upper()
    resolved = [*map(_reference, references)]
    if schema_type == "PROTOBUF":
        imports = ProtoImports(proto_paths or [Path(), path.parent], resolved, _read, version_of)
        resolved += [found for found in imports.references_of(text) if found not in resolved]
    elif proto_paths:
        raise click.UsageError("--proto-path applies only to Protobuf schemas.")
    return {"schema": text, "schemaType": schema_type, "references": resolved}


def _read(path: Path) -> str:
    try:
        with path.open("rb") as file:
            return _text_of(file)
    except (OSError, click.ClickException) as error:
        raise click.ClickException(f"Cannot import {path}: {error}") from error


def _text_of(file: BinaryIO) -> str:
    data = file.read(SCHEMA_BYTES_MAX + 1)
    if len(data) > SCHEMA_BYTES_MAX:
        raise click.ClickException(f"The file is too large (limit: {SCHEMA_BYTES_MAX:,} bytes).")
    try:
        return decode_text(data)
    except UnicodeDecodeError as error:
        raise click.ClickException(f"The file is not UTF-8: {error}") from error


def _type_of(text: str) -> str:
    """Detect whether a schema is Avro or JSON Schema. Raises UsageError if that is unclear."""
    try:
        document = msgspec.json.decode(text)
    except ValueError, RecursionError:
        document = None
    if isinstance(document, dict):
        if "$schema" in document or document.get("type") == "object":
            return "JSON"
        if document.get("type") in _AVRO_ONLY:
            return "AVRO"
    raise click.UsageError("Cannot detect the schema format. Add --type avro, protobuf or json.")


def _reference(text: str) -> Json:
    name, _, target = text.partition("=")
    subject, _, version = target.rpartition("@")
    if not (name and subject and version.isdecimal()):
        raise click.UsageError(f"Expected --reference NAME=SUBJECT@VERSION, not {text!r}.")
    return {"name": name, "subject": subject, "version": int(version)}
