"""Options that define an application's promise, and `tidings check` for application histories."""

from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any

import click

from tidings.cli.output import say, say_text
from tidings.errors import InvalidRequest
from tidings.testing.trouble.history import Event, What, load_events
from tidings.testing.trouble.promises import Promise, judge, promise, promise_of_json
from tidings.testing.trouble.promises.judge import topics_with
from tidings.testing.trouble.report import write_report

KEPT = 0
BROKEN = 1


def promise_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--source`, `--sink` and related options. The command receives them as `promised`."""

    @wraps(command)
    def with_promise(
        *,
        source: str | None,
        sink: str | None,
        key: tuple[str, ...],
        sink_key: tuple[str, ...],
        once: bool,
        any_order: bool,
        group: str | None,
        any_offsets: bool,
        **others: Any,  # noqa: ANN401 -- those of the command
    ) -> Any:  # noqa: ANN401 -- likewise
        promised = None
        if source and sink:
            try:
                promised = promise(
                    source,
                    sink,
                    key,
                    sink_key=sink_key,
                    once=once,
                    ordered=not any_order,
                    group=group,
                    offsets=not any_offsets,
                )
            except InvalidRequest as error:
                raise click.UsageError(str(error)) from error
        elif source or sink or key or sink_key or once or any_order or group or any_offsets:
            raise click.UsageError("A promise needs both --source and --sink.")
        return command(promised=promised, **others)

    options = [
        click.option("--source", metavar="TOPIC", help="The topic that the application reads."),
        click.option(
            "--sink",
            metavar="TOPIC",
            help="The output topic. Each source record must produce a record in it.",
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
        click.option("--any-order", is_flag=True, help="Allow outputs to be reordered."),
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
    for stated in promises:
        _check_source(path, stated.source, events)
    verdicts = [judge(stated, events) for stated in promises]
    for verdict in verdicts:
        say_text(str(verdict))
    if report is not None:
        write_report(report, events, verdicts)
        say(f"report {report}")
    return KEPT if all(verdict.is_kept for verdict in verdicts) else BROKEN


def _check_source(path: Path, source: str, events: Sequence[Event]) -> None:
    """Raise InvalidRequest if the source has no records, since its name may be misspelled."""
    if not any(event.what is What.PRODUCED and event.topic == source for event in events):
        topics = ", ".join(topics_with(What.PRODUCED, events)) or "none"
        raise InvalidRequest(f"{path} has no records of {source}; topics with records: {topics}")
