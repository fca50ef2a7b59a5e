"""The options of `tidings trouble` that select faults, and exempt clients from them."""

from collections.abc import Callable
from functools import wraps
from typing import Any, NamedTuple

import click
from click.decorators import FC

from tidings.cli.options import SECONDS_ABOVE_ZERO
from tidings.trouble.cluster.scope import OUTAGE_S, Scope
from tidings.trouble.kinds import excluded_kinds
from tidings.trouble.kinds.produce import Outage


class FaultOptions(NamedTuple):
    """The values of `--exclude` and related options."""

    exempt_client: tuple[str, ...]
    exempt_topic: tuple[str, ...]
    exempt_group: tuple[str, ...]
    exclude: tuple[str, ...]
    only: tuple[str, ...]
    bad_records: bool
    known_bugs: bool
    outage: float | None

    def scope(self, *, has_input: bool, has_promise: bool) -> Scope:
        """Return the limits of trouble for a command line.

        Args:
            has_input: Whether it has `--input`.
            has_promise: Whether it searches a service, or a suite with a stated promise.

        Raises:
            InvalidRequest: A kind is unknown, or none is left.
            click.UsageError: The options contradict each other.
        """
        if self.bad_records and not has_input:
            raise click.UsageError("--bad-records needs --input.")
        if self.only and self.bad_records:
            raise click.UsageError(
                "--only cannot be combined with --bad-records. Name each kind with --only instead."
            )
        excluded = excluded_kinds(self.exclude, self.only, has_bad_records=self.bad_records)
        outage_s = self.outage
        if outage_s is None:
            # A test suite may rightly give up sooner than an outage ends.
            is_requested = bool(self.only) and Outage.name not in excluded
            outage_s = OUTAGE_S if has_promise or is_requested else 0.0
        exemptions = self.exempt_client, self.exempt_topic, self.exempt_group
        return Scope(*exemptions, excluded, self.known_bugs, outage_s)


def repeatable(name: str, metavar: str, text: str) -> Callable[[FC], FC]:
    """Return an option that can be given several times."""
    return click.option(name, multiple=True, metavar=metavar, help=f"{text} Can be repeated.")


def fault_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options for faults. The command receives them as `faults`, a `FaultOptions`."""

    @wraps(command)
    def with_faults(**arguments: Any) -> Any:  # noqa: ANN401 -- those of the command
        faults = FaultOptions(*map(arguments.pop, FaultOptions._fields))
        return command(faults=faults, **arguments)

    options: list[Callable[[Any], Any]] = [
        repeatable(
            "--exempt-client",
            "PATTERN",
            "Exempt clients whose client.id matches this pattern, such as 'test-*'.",
        ),
        repeatable("--exempt-topic", "PATTERN", "Exempt topics whose name matches this pattern."),
        repeatable(
            "--exempt-group", "PATTERN", "Exempt consumer groups whose id matches this pattern."
        ),
        repeatable(
            "--exclude", "KIND", "Exclude this kind of trouble, such as lost-acknowledgement."
        ),
        repeatable("--only", "KIND", "Inject only this kind of trouble."),
        click.option(
            "--bad-records",
            is_flag=True,
            help="Also add malformed records and null values to --input. The application must go "
            "on with the other records.",
        ),
        click.option(
            "--known-bugs",
            is_flag=True,
            help="Also inject faults that trigger known bugs of client libraries.",
        ),
        click.option(
            "--outage",
            type=SECONDS_ABOVE_ZERO,
            help=f"Let a partition reject all writes for this long. Default: {OUTAGE_S:g}s, but "
            "no outages in a test suite without a promise.",
        ),
    ]
    for option in reversed(options):
        with_faults = option(with_faults)
    return with_faults
