"""The options of `tidings trouble` that leave a service's description to its baselines."""

from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any, NamedTuple

import click
import msgspec

from tidings.cli.applications.trouble.fault_options import repeatable
from tidings.cli.applications.trouble.input_files import InputOptions
from tidings.cli.output import say
from tidings.cli.promise_options import PromiseOptions
from tidings.cli.settings.values import FilePath, ParsedValue
from tidings.trouble.databases import Database, read_databases
from tidings.trouble.promises import Promise
from tidings.trouble.promises.promise import Commits
from tidings.trouble.supervision.guards.servers import AllowedServer, read_allowed_server


class ResultOptions(NamedTuple):
    """The values of `--database` and related options."""

    database: tuple[str, ...]
    ignore: tuple[str, ...]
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
        for note in filter(None, (database.note for database in databases)):
            say(note, err=True)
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
            "Do not compare this table or topic, or this column of it. Wildcards are allowed.",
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


def sources_of(files: InputOptions, *, has_sources: bool) -> tuple[str, ...]:
    """Return the topics in `--input TOPIC=FILE`. Raises click.UsageError if only some have one."""
    topics = tuple(file.topic for file in files.input_paths if file.topic)
    if topics and (has_sources or len(set(topics)) < len(files.input_paths)):
        raise click.UsageError(
            "With --input TOPIC=FILE, give each file a topic of its own, and omit --source."
        )
    return topics


def stand_ins(files: InputOptions) -> tuple[str, ...]:
    """Return placeholder names for the source topics, which the first start will reveal."""
    return tuple(f"input-{number + 1}" for number in range(len(files.input_paths) or 1))


def learned_promise(promised: PromiseOptions, *, any_sink: bool) -> Promise | None:
    """Return a promise whose outputs are learned; None if the options say how to match them."""
    has_keyed_sinks = promised.sink and (promised.key or promised.each_sink or any_sink)
    if has_keyed_sinks or promised.sink_key or promised.listed_in_order or promised.each_sink:
        return None
    promise = promised._replace(sink=(), once=False).promise(needs_sink=False)
    assert promise is not None
    return msgspec.structs.replace(
        promise,
        once=promised.once,
        commits=Commits.AWAITED,
        checks_early_commits=False,
        checks_late_commits=False,
    )
