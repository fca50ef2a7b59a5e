"""Builds the commands that a message advises, so that they act on the cluster of that message."""

from collections.abc import Sequence
from typing import NamedTuple

from tidings.inputs.addresses import write_address
from tidings.system.shell import shell_line


class PrintedCommands(NamedTuple):
    """The commands for one cluster."""

    addresses: Sequence[tuple[str, int]]
    security_options: Sequence[str] = ()
    """The options for TLS and the login. They name files and users, but no secret."""

    def line(self, command: str, *options: object, name: str | None = None) -> str:
        """Return a command such as `groups reset` for the shell. `name` is its argument."""
        words = [*map(str, options), "-b", self._servers, *self.security_options]
        if name is not None:
            words = [*words, "--", name] if name.startswith("-") else [name, *words]
        return shell_line(["tidings", *command.split(), *words])

    def kafka_line(self, tool: str, *arguments: object) -> str:
        """Return a command of Kafka's own tools, which take TLS and logins only from a file."""
        file = self.security_options if "--command-config" in self.security_options else ()
        return shell_line([tool, "--bootstrap-server", self._servers, *file, *map(str, arguments)])

    @property
    def _servers(self) -> str:
        return ",".join(write_address(*address) for address in self.addresses)


def line_for_other_cluster(command: str, *arguments: object) -> str:
    """Return a command for a cluster whose address only the user knows, and must fill in."""
    return shell_line(["tidings", *command.split(), *map(str, arguments), "-b", "BROKER"])
