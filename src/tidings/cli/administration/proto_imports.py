"""Finds the files that a .proto file imports, and turns them into schema references."""

import re
from collections.abc import Callable, Sequence
from pathlib import Path

import click

from tidings.types import Json

DEPTH_MAX = 100
"""The maximum length of a chain of imports."""

_IMPORT = re.compile(
    r"""//[^\n]*|/\*.*?\*/|"(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*'"""
    r"""|\bimport(?>(?:\s|public|weak|//[^\n]*\n|/\*.*?\*/)*)["']([^"']+)["']""",
    re.DOTALL,
)
"""Matches comments and strings too, so that an import inside them does not count."""

_BUILT_IN = ("google/protobuf/", "google/type/", "confluent/")
"""The folders of the files that registries provide."""


class ProtoImports:
    """Resolves imports as protoc does: relative to the first of some folders that has the file."""

    def __init__(
        self,
        folders: Sequence[Path],
        references: Sequence[Json],
        read: Callable[[Path], str],
        version_of: Callable[[str, Json], int],
    ) -> None:
        """`references` replace files. `version_of` takes a subject and a registration's body."""
        self._folders = folders
        self._references = {reference["name"]: reference for reference in references}
        self._read = read
        self._version_of = version_of

    def references_of(self, text: str, importers: tuple[str, ...] = ()) -> list[Json]:
        """Return the references of a file. The subject of an import is its path."""
        names = dict.fromkeys(filter(None, _IMPORT.findall(text)))
        for name in names:
            if name in importers or len(importers) >= DEPTH_MAX:
                chain = " -> ".join([*importers, name])
                raise click.ClickException(f"The imports are circular or too deep: {chain}")
            if name not in self._references and not name.startswith(_BUILT_IN):
                self._add(name, importers)
        return [self._references[name] for name in names if name in self._references]

    def _add(self, name: str, importers: tuple[str, ...]) -> None:
        if {"", ".", ".."} & {*name.split("/")} or "\\" in name or Path(name).anchor:
            raise click.ClickException(
                f"Cannot import {name}: as for protoc, the path must be relative, without . or .."
            )
        path = next(filter(Path.is_file, (folder / name for folder in self._folders)), None)
        if path is None:
            # The registry may provide it. If not, its error names the file.
            return
        text = self._read(path)
        references = self.references_of(text, (*importers, name))
        body = {"schema": text, "schemaType": "PROTOBUF", "references": references}
        version = self._version_of(name, body)
        self._references[name] = {"name": name, "subject": name, "version": version}
