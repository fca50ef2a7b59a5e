"""The options of `tidings trouble` for a service's results and protection."""

from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any, NamedTuple

import click

from tidings.cli.applications.trouble.fault_options import repeatable
from tidings.cli.settings.values import FilePath, ParsedValue
from tidings.trouble.databases import Database, read_databases
from tidings.trouble.supervision.guards.servers import AllowedServer, read_allowed_server


class ResultOptions(NamedTuple):
    """The values of `--database` and related options."""

    database: tuple[str, ...]
    ignore: tuple[str, ...]
    sparse_output: bool
    allow_path: tuple[Path, ...]
    allow_server: tuple[AllowedServer, ...]
    no_fence: bool

    def databases(self, relayed: Sequence[str], setup: str | None) -> list[Database]:
        """Return the databases. `relayed` are the variables of `--relay`.

        Raises:
            click.UsageError, InvalidRequest: One is invalid, or `setup` might write it.
        """
        pairs = [option.partition("=")[::2] for option in self.database]
        variables = [*relayed, *(name for names, _ in pairs for name in names.split(","))]
        is_valid = all(map(str.isidentifier, variables)) and all(address for _, address in pairs)
        if not is_valid or len(set(variables)) < len(variables):
            raise click.UsageError(
                "Each --database needs NAME=ADDRESS, with a variable that no other --database or "
                "--relay has, as in DATABASE_URL=postgres://localhost/shop."
            )
        databases = read_databases(pairs)
        for index, database in enumerate(databases if setup else ()):
            database.check_setup(setup or "", is_first=not index)
        return databases


def result_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options. The command receives them as `results`, a `ResultOptions`."""

    @wraps(command)
    def with_results(**arguments: Any) -> Any:  # noqa: ANN401 -- those of the command
        results = ResultOptions(*map(arguments.pop, ResultOptions._fields))
        return command(results=results, **arguments)

    options: list[Callable[[Any], Any]] = [
        repeatable(
            "--database",
            "NAME=ADDRESS",
            "Give each run a scratch copy of this PostgreSQL, MySQL, SQLite, MongoDB or Redis "
            "database in the "
            "variable NAME, and compare its tables with those of runs without trouble. NAME "
            "can be a list, such as DB_HOST,DB_PORT,DB_NAME.",
        ),
        repeatable(
            "--ignore",
            "NAME[.COLUMN]",
            "Do not compare this table or topic, or this column of it. Wildcards are allowed: "
            "'*' skips the comparison, for input that differs between runs.",
        ),
        click.option(
            "--sparse-output",
            is_flag=True,
            help="The application filters or aggregates its input. Otherwise the search is "
            "inconclusive if most inputs lead to no record in a topic.",
        ),
        click.option(
            "--allow-path",
            multiple=True,
            type=FilePath(),
            metavar="PATH",
            help="Let the application change this file, or any file in this folder, such as a "
            "cache. All runs share it. Can be repeated.",
        ),
        click.option(
            "--allow-server",
            multiple=True,
            type=ParsedValue("address", read_allowed_server),
            help="Let the application connect to this host, HOST:PORT, URL or Unix socket, such as "
            "an OAuth issuer. Its requests are real, and get no faults. Can be repeated.",
        ),
        click.option(
            "--no-fence",
            is_flag=True,
            help="Let the application change any file and reach any server, including the original "
            "of --database. It can then write your own data.",
        ),
    ]
    for option in reversed(options):
        with_results = option(with_results)
    return with_results
