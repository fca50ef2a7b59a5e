"""Options that define an application's promise, and `tidings check` for application histories."""

from collections.abc import Callable
from functools import wraps
from pathlib import Path
from typing import Any, NamedTuple

import click

from tidings.cli.output import say, say_text
from tidings.errors import InvalidRequest
from tidings.trouble.history import What, load_events
from tidings.trouble.promises import Promise, judge, promise, promise_of_json
from tidings.trouble.promises.judge import topics_with
from tidings.trouble.report import write_report

KEPT = 0
BROKEN = 1


class PromiseOptions(NamedTuple):
    """The values of `--source`, `--sink` and related options."""

    source: tuple[str, ...]
    sink: tuple[str, ...]
    key: tuple[str, ...]
    sink_key: tuple[str, ...]
    once: bool
    any_order: bool
    listed_in_order: bool
    group: str | None
    any_offsets: bool
    each_sink: bool
    duplicate_inputs: bool

    def promise(self, *, needs_sink: bool = True) -> Promise | None:
        """Return the promise; None if no option was given.

        Raises:
            click.UsageError: The options are incomplete or invalid.
        """
        if not any(self):
            return None
        if not self.source or (needs_sink and not self.sink):
            raise click.UsageError("A promise needs both --source and --sink.")
        if not self.sink and (self.once or self.sink_key or self.listed_in_order):
            raise click.UsageError("--once, --sink-key and --listed-in-order need a sink.")
        if self.each_sink and len(self.sink) < 2:
            raise click.UsageError("--each-sink needs several sinks.")
        try:
            return promise(
                self.source,
                self.sink,
                self.key,
                sink_key=self.sink_key,
                once=self.once,
                ordered=not self.any_order,
                group=self.group,
                offsets=not self.any_offsets,
                listed_in_order=self.listed_in_order,
                each_sink=self.each_sink,
                duplicate_inputs=self.duplicate_inputs,
            )
        except InvalidRequest as error:
            raise click.UsageError(str(error)) from error


def promise_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add the options of a promise. The command receives them as `promised`, a `PromiseOptions`."""

    @wraps(command)
    def with_promise(**arguments: Any) -> Any:  # noqa: ANN401 -- those of the command
        promised = PromiseOptions(*map(arguments.pop, PromiseOptions._fields))
        return command(promised=promised, **arguments)

    options = [
        click.option(
            "--source",
            multiple=True,
            metavar="TOPIC",
            help="A topic that the application reads. Can be repeated.",
        ),
        click.option(
            "--sink",
            multiple=True,
            metavar="TOPIC",
            help="An output topic. Each source record must produce a record in one of the sinks. "
            "Can be repeated.",
        ),
        click.option(
            "--each-sink",
            is_flag=True,
            help="Require an output in each of the sinks, such as a row and an event.",
        ),
        click.option(
            "--key",
            multiple=True,
            help="The field that links a source record to its output: a JSON field, or "
            "header:NAME. Can be repeated. Default: the record key.",
        ),
        click.option(
            "--sink-key",
            multiple=True,
            help="The corresponding field in --sink records, if its name differs.",
        ),
        click.option("--once", is_flag=True, help="Require exactly one output for each record."),
        click.option(
            "--duplicate-inputs",
            is_flag=True,
            help="The source's producer may send a record twice: equal records are one input.",
        ),
        click.option("--any-order", is_flag=True, help="Allow outputs to be reordered."),
        click.option(
            "--listed-in-order",
            is_flag=True,
            help="--sink-command prints outputs in the order of writing, so judge that order.",
        ),
        click.option(
            "--group",
            help="The application's consumer group. Default: the only one that commits offsets.",
        ),
        click.option(
            "--any-offsets",
            is_flag=True,
            help="Allow offsets to be committed before the output is written, as happens in a "
            "pipeline of applications.",
        ),
    ]
    for option in reversed(options):
        with_promise = option(with_promise)
    return with_promise


def refuse(path: Path, owner: str, options: dict[str, bool]) -> None:
    """Raise InvalidRequest if an option was given that does not apply to this history."""
    for name, is_given in options.items():
        if is_given:
            raise InvalidRequest(
                f"{name} is for histories of {owner}, but {path} is a different kind of history"
            )


def check_application(path: Path, promised: Promise | None, report: Path | None) -> int:
    """Check an application's history, and return the exit status.

    Raises:
        InvalidRequest: There is no promise, or the source topic has no records.
    """
    events = load_events(path)
    promises = [promised] if promised else []
    if not promises:
        promises = [
            promise_of_json(event.promise) for event in events if event.what is What.EXPECTED
        ]
    if not promises:
        raise InvalidRequest(f"{path} contains no promise: add --source and --sink")
    verdicts = [judge(part, events) for stated in promises for part in stated.parts]
    for verdict in verdicts:
        if not verdict.inputs:  # The source's name may be misspelled.
            topics = ", ".join(topics_with(What.PRODUCED, events)) or "none"
            raise InvalidRequest(
                f"{path} has no records of {verdict.source}; topics with records: {topics}"
            )
    for verdict in verdicts:
        say_text(str(verdict))
    if report is not None:
        write_report(report, events, verdicts)
        say(f"report {report}")
    return KEPT if all(verdict.is_kept for verdict in verdicts) else BROKEN
