"""`tidings challenge` and `tidings check`."""

import math
import os
import random
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

import click

from tidings.challenge.checker.history import find_history
from tidings.challenge.node.designs import MODULES, TRANSACTIONAL
from tidings.challenge.node.posix import require_posix
from tidings.challenge.workbench import challenge as workbench
from tidings.challenge.workbench.displays import make_display
from tidings.challenge.workbench.settings import (
    DEFAULT_PARTITIONS,
    Fault,
    LatencyDistribution,
    PartitionKind,
    Settings,
)
from tidings.cli.challenge.maelstrom_options import (
    name_nodes,
    warn_of_maelstrom_options,
    without_effect,
)
from tidings.cli.challenge.run_folders import make_run_folder
from tidings.cli.ignored_options import warn_if_given
from tidings.cli.option_list import CommandBySection
from tidings.cli.options import (
    NOT_NEGATIVE,
    POSITIVE,
    SECONDS,
    SECONDS_ABOVE_ZERO,
    design_option,
)
from tidings.cli.output import say, say_text
from tidings.cli.promise_options import PromiseOptions, check_application, promise_options, refuse
from tidings.cli.settings.values import Duration, FilePath, Word
from tidings.errors import InvalidRequest
from tidings.inputs.paths import read_path
from tidings.inputs.quantities import MILLISECOND
from tidings.trouble.history import is_application_history

_FAULTS = tuple(Fault)
_PARTITIONS = tuple(PartitionKind)

_KEYS_MAX = 1000
"""The maximum key count. Each key is twice as popular as the previous one, so more keys would
overflow a float."""

_OPTIONS_OF_PART = {
    part: f"--node-count {count} --concurrency 2n --time-limit 20 --rate 1000"
    for part, count in (("5a", 1), ("5b", 2), ("5c", 2))
}
"""The options with which Gossip Glomers tests each part of challenge 5."""


class _Workload(Word):
    def get_invalid_choice_message(self, value: object, ctx: click.Context | None) -> str:
        del ctx
        return (
            "This command runs only the kafka workload, for challenges 5a to 5c. Maelstrom runs "
            f"the other workloads, with the same options: maelstrom test -w {value} --bin NODE"
        )


class _Challenge(CommandBySection):
    """Takes the node's arguments only after `--`, because a node may ignore a stray word."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        separated = args[args.index("--") + 1 :] if "--" in args else []
        rest = super().parse_args(ctx, args)
        words = list(ctx.params.get("node_arguments") or ())
        if len(words) > len(separated) and not ctx.resilient_parsing:
            advice = "Arguments for your node go after --."
            if options := _OPTIONS_OF_PART.get(words[0].lower()):
                advice = f"For challenge {words[0]}, use {options} instead."
            ctx.fail(f"Unexpected argument {words[0]!r}. {advice}")
        return rest


def _own_node(design: str) -> tuple[str, ...]:
    return (sys.executable, "-m", "tidings", "maelstrom", "--design", design)


def _compared(
    context: click.Context, parameter: click.Parameter, text: str | None
) -> dict[str, tuple[str, ...]]:
    """Parse `--compare` into the node commands to run, keyed by display name."""
    commands: dict[str, tuple[str, ...]] = {}
    if not text:
        return commands
    for name in text.split(","):
        path = read_path(name.strip())
        if str(path).lower() in MODULES:
            commands[str(path).lower()] = _own_node(str(path).lower())
        elif path.is_file():
            executable = _executable(context, parameter, path)
            label = path.name if path.name not in commands else f"{path.name}-{len(commands) + 1}"
            commands[label] = (str(executable),)
        else:
            raise click.BadParameter(
                f"{name!r} is neither a design nor a file. The designs are {', '.join(MODULES)}."
            )
    return commands


def _concurrency(
    context: click.Context, parameter: click.Parameter, text: str
) -> Callable[[int], int]:
    """Return a function that maps the number of nodes to the number of clients."""
    del context, parameter
    digits, per_node, rest = text.strip().lower().partition("n")
    if not digits.isdecimal() or int(digits) < 1 or rest:
        raise click.BadParameter(
            f"{text!r} is not a valid client count. Use a number such as 10, or 2n for two per "
            "node."
        )
    count = int(digits)
    return lambda node_count: count * node_count if per_node else count


def _faults(context: click.Context, parameter: click.Parameter, text: str) -> tuple[str, ...]:
    del context, parameter
    return () if text.strip().lower() in {"none", ""} else _names(text, _FAULTS, "fault")


def _partitions(context: click.Context, parameter: click.Parameter, text: str) -> tuple[str, ...]:
    del context, parameter
    return _names(text, _PARTITIONS, "kind of partition")


def _names(text: str, choices: tuple[str, ...], noun: str) -> tuple[str, ...]:
    names = tuple(dict.fromkeys(name.strip().lower() for name in text.split(",")))
    for name in names:
        if name not in choices:
            raise click.BadParameter(f"{name!r} is not a {noun}. Choose from {', '.join(choices)}.")
    return names


def _availability(
    context: click.Context, parameter: click.Parameter, text: str | None
) -> float | None:
    del context, parameter
    if text is None:
        return None
    try:
        share = 1.0 if text.strip().lower() == "total" else float(text)
    except ValueError:
        share = math.nan
    if not 0 <= share <= 1:
        raise click.BadParameter(f"Expected `total` or a number between 0 and 1, not {text!r}.")
    return share


def _executable(
    context: click.Context, parameter: click.Parameter, file: Path | None
) -> Path | None:
    del context, parameter
    if file is not None and not os.access(file, os.X_OK):
        raise click.BadParameter(f"{file} is not executable. Try: chmod +x {file}")
    # Keep symlinks: a virtual environment's python behaves differently from its target.
    return file and file.absolute()


_strict_commits_option = click.option(
    "--strict-commits",
    is_flag=True,
    help="Fail the run if a committed offset is lost, moves backward or was never committed. "
    "Maelstrom does not check commits.",
)


@click.command(cls=_Challenge)
@click.option(
    "-w",
    "--workload",
    type=_Workload(["kafka"]),
    default="kafka",
    help="The workload. Only kafka is supported.",
)
@click.option(
    "--bin",
    "binary",
    type=FilePath(exists=True, dir_okay=False),
    callback=_executable,
    help="The node executable, in any language. Default: the built-in node for --design.",
)
@design_option
@click.option(
    "--compare",
    "compared",
    callback=_compared,
    help="Comma-separated designs and executables. Runs each in turn and compares the results.",
)
@click.option(
    "--node-count",
    type=POSITIVE,
    help="Number of nodes, named n0, n1 and so on. Default: n1 to n5.",
)
@click.option("--nodes", help="Comma-separated node names. Ignored with --node-count.")
@click.option("-n", "--node", multiple=True, help="A node name. Can be repeated.")
@click.option(
    "--nodes-file",
    type=FilePath(exists=True, dir_okay=False),
    help="A file with one node name per line.",
)
@click.option(
    "--concurrency",
    default="1n",
    show_default=True,
    callback=_concurrency,
    help="Number of clients. 2n means two per node.",
)
@click.option(
    "--time-limit",
    type=SECONDS_ABOVE_ZERO,
    default=60,
    show_default=True,
    help="Duration of the workload, in seconds.",
)
@click.option(
    "--rate", type=NOT_NEGATIVE, default=5, show_default=True, help="Operations per second."
)
@click.option(
    "--latency",
    type=Duration(unit=MILLISECOND),
    default=0,
    show_default=True,
    help="Mean latency between servers, in milliseconds.",
)
@click.option(
    "--latency-dist",
    type=Word(["constant", "uniform", "exponential"]),
    default="constant",
    show_default=True,
    help="The latency distribution.",
)
@click.option(
    "--nemesis",
    default="none",
    show_default=True,
    callback=_faults,
    help=f"Comma-separated faults to inject: {', '.join(_FAULTS)}.",
)
@click.option(
    "--partition",
    "partitions",
    default=",".join(DEFAULT_PARTITIONS),
    show_default=True,
    callback=_partitions,
    help=f"Comma-separated network partition types to choose from: {', '.join(_PARTITIONS)}.",
)
@click.option(
    "--nemesis-interval",
    type=SECONDS_ABOVE_ZERO,
    default=10,
    show_default=True,
    help="Mean time between changes in the active faults, in seconds.",
)
@click.option(
    "--max-writes-per-key",
    type=POSITIVE,
    default=16,
    show_default=True,
    help="Number of sends after which a key is retired.",
)
@click.option(
    "--key-count",
    type=click.IntRange(1, _KEYS_MAX),
    default=10,
    show_default=True,
    help="Number of keys in use at a time.",
)
@click.option(
    "--txn",
    is_flag=True,
    help="Combine sends and polls into transactions. Only the journal design supports this.",
)
@click.option(
    "--max-txn-length",
    type=POSITIVE,
    default=4,
    show_default=True,
    help="Maximum number of sends and polls in a transaction, with --txn.",
)
@click.option(
    "--availability",
    callback=_availability,
    help="Minimum fraction of operations that must succeed: a number from 0 to 1, or total.",
)
@_strict_commits_option
@click.option(
    "--test-count",
    type=POSITIVE,
    default=1,
    show_default=True,
    help="Number of runs. Stops at the first invalid one.",
)
@click.option(
    "--recovery-time",
    type=SECONDS,
    default=10,
    show_default=True,
    help="Idle time before the final polls, in seconds.",
)
@click.option(
    "--seed",
    type=int,
    help="Random seed. Reuse the seed of an earlier run to repeat its workload and faults.",
)
@click.option(
    "--store",
    type=FilePath(file_okay=False),
    help="The folder for history, results and logs. Default: a new folder in store/, linked as "
    "store/latest.",
)
@click.option("--log-stderr", is_flag=True, help="Show the stderr of the nodes.")
@click.option("--log-net-send", is_flag=True, help="Show each message when it is sent.")
@click.option("--log-net-recv", is_flag=True, help="Show each message when it arrives.")
@without_effect
@click.argument("node_arguments", nargs=-1, type=click.UNPROCESSED, metavar="[-- NODE_ARGUMENTS]")
def challenge(  # noqa: PLR0913 -- one for each option
    *,
    workload: str,
    binary: Path | None,
    design: str,
    compared: dict[str, tuple[str, ...]],
    node_count: int | None,
    nodes: str | None,
    node: tuple[str, ...],
    nodes_file: Path | None,
    concurrency: Callable[[int], int],
    time_limit: float,
    rate: float,
    latency: float,
    latency_dist: str,
    nemesis: tuple[str, ...],
    partitions: tuple[str, ...],
    nemesis_interval: float,
    max_writes_per_key: int,
    key_count: int,
    txn: bool,
    max_txn_length: int,
    availability: float | None,
    strict_commits: bool,
    test_count: int,
    recovery_time: float,
    seed: int | None,
    store: Path | None,
    log_stderr: bool,
    log_net_send: bool,
    log_net_recv: bool,
    node_arguments: tuple[str, ...],
) -> None:
    """Test nodes with the kafka workload of Gossip Glomers.

    This replaces Maelstrom's `test -w kafka` for challenges 5a to 5c, and accepts its options. The
    exit status is 0 for a valid history, 1 for an invalid one, 2 if the run failed, and 130 if it
    was interrupted.
    """
    del workload
    try:
        require_posix("`tidings challenge`")
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    if node_arguments and binary is None:
        raise click.UsageError("Arguments after -- are passed to your own node. Add --bin.")
    if compared and binary is not None:
        raise click.UsageError("--compare and --bin are mutually exclusive.")
    designs = compared or ([] if binary else [design])
    for name in designs:
        if txn and name in MODULES and name not in TRANSACTIONAL:
            raise click.UsageError(f"{name} does not support transactions. Remove --txn.")
    if compared and test_count > 1:
        raise click.UsageError("--compare and --test-count are mutually exclusive.")
    warn_of_maelstrom_options()
    if binary is not None or compared:
        warn_if_given("--design", "with --bin or --compare")
    if node_count is not None:
        warn_if_given("--node --nodes --nodes-file", "with --node-count")
    if not (latency or Fault.SLOW.value in nemesis):
        warn_if_given("--latency-dist", "without --latency")
    if not nemesis:
        warn_if_given("--nemesis-interval", "without --nemesis")
    if Fault.PARTITION.value not in nemesis:
        warn_if_given("--partition", "without --nemesis partition")
    if not txn:
        warn_if_given("--max-txn-length", "without --txn")
    node_names = name_nodes(node_count, node, nodes, nodes_file)
    settings = Settings(
        command=_own_node(design) if binary is None else (str(binary), *node_arguments),
        name=design if binary is None else binary.name,
        store=make_run_folder(store),
        node_count=len(node_names),
        node_names=node_names,
        concurrency=concurrency(len(node_names)),
        time_limit_s=time_limit,
        rate=rate,
        latency_ms=latency,
        latency_distribution=LatencyDistribution(latency_dist),
        faults=tuple(Fault(name) for name in nemesis),
        partition_kinds=tuple(PartitionKind(name) for name in partitions),
        nemesis_interval_s=nemesis_interval,
        max_writes_per_key=max_writes_per_key,
        key_count=key_count,
        txn=txn,
        max_txn_length=max_txn_length,
        availability=availability,
        strict_commits=strict_commits,
        recovery_s=recovery_time,
        seed=random.SystemRandom().randrange(2**32) if seed is None else seed,
        log_stderr=log_stderr,
        log_net_send=log_net_send,
        log_net_recv=log_net_recv,
    )
    display = make_display(say_text, _echo_error)
    if not compared:
        for run in _repeated(settings, store, test_count):
            status = workbench.challenge(run, display)
            if status:
                sys.exit(status)
        return
    runs = [
        replace(settings, name=name, command=command, store=make_run_folder(settings.store / name))
        for name, command in compared.items()
    ]
    sys.exit(workbench.compare(runs, settings.store, display))


def _repeated(settings: Settings, store: Path | None, count: int) -> Iterator[Settings]:
    """Yield the settings of `count` runs, each with its own seed and folder."""
    if store is not None and count > 1:
        settings = replace(settings, store=make_run_folder(store / "1"))
    yield settings
    for number in range(2, count + 1):
        folder = None if store is None else store / str(number)
        yield replace(settings, seed=settings.seed + number - 1, store=make_run_folder(folder))


def _echo_error(text: str) -> None:
    say(text, err=True)


@click.command()
@click.argument("history", type=FilePath(exists=True))
@click.option("--report", type=FilePath(dir_okay=False), help="Also write an HTML report.")
@click.option("--ww-deps", is_flag=True, help="Also report write cycles (G0), which Kafka allows.")
@_strict_commits_option
@promise_options
def check(
    history: Path,
    report: Path | None,
    *,
    ww_deps: bool,
    strict_commits: bool,
    promised: PromiseOptions,
) -> None:
    """Check a saved history of the kafka workload or of an application.

    HISTORY is a history.jsonl from Tidings, a history.edn from Maelstrom, or the folder of a run.
    An application's history records its promises, which options can override. The exit status is 0
    for a valid history, 1 for an invalid one, and 2 if the history cannot be checked.
    """
    try:
        path = find_history(history)
        if is_application_history(path):
            refuse(
                path,
                "the kafka workload",
                {"--ww-deps": ww_deps, "--strict-commits": strict_commits},
            )
            status = check_application(path, promised.promise(), report)
        else:
            refuse(path, "applications", {"--source": promised.promise() is not None})
            status = workbench.check_file(
                history, say=say_text, report=report, ww_deps=ww_deps, strict_commits=strict_commits
            )
    except InvalidRequest as error:
        raise click.UsageError(str(error)) from error
    sys.exit(status)
