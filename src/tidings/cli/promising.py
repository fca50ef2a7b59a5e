"""The options that say what an application promises, and `tidings check` for its histories."""

from collections.abc import Callable, Sequence
from functools import wraps
from pathlib import Path
from typing import Any

import click

from tidings.cli.output import say, say_text
from tidings.errors import InvalidRequest
from tidings.testing.trouble.history import Event, What, load_events
from tidings.testing.trouble.promises import Promise, judge, promise, promise_of_json
from tidings.testing.trouble.report import write_report

KEPT = 0
BROKEN = 1

_TOPICS_SHOWN = 10


def promise_options(command: Callable[..., Any]) -> Callable[..., Any]:
    """Add `--source`, `--sink` and what goes with them; the command gets them as `promised`."""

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
            "--sink", metavar="TOPIC", help="The topic with an output for each record of --source."
        ),
        click.option(
            "--key",
            multiple=True,
            help="What a record and its output have in common: a field of their JSON values, or "
            "header:NAME; can be repeated. Default: the records' keys.",
        ),
        click.option("--sink-key", multiple=True, help="The same for --sink, if it differs there."),
        click.option("--once", is_flag=True, help="Each record has exactly one output."),
        click.option("--any-order", is_flag=True, help="Outputs may come in another order."),
        click.option(
            "--group",
            help="The application's consumer group. Default: the only one that commits offsets.",
        ),
        click.option(
            "--any-offsets",
            is_flag=True,
            help="Offsets may be committed before the output: several applications work one after "
            "the other.",
        ),
    ]
    for option in reversed(options):
        with_promise = option(with_promise)
    return with_promise


def refuse(path: Path, owner: str, options: dict[str, bool]) -> None:
    """Raise InvalidRequest for an option that was given and is for other histories than this."""
    for name, is_given in options.items():
        if is_given:
            raise InvalidRequest(f"{name} is for histories of {owner}, which {path} is not")


def check_application(path: Path, promised: Promise | None, report: Path | None) -> int:
    """Judge the history of an application, and return the exit status.

    Raises:
        InvalidRequest: There is nothing to judge.
    """
    events = load_events(path)
    promises = [promised] if promised else []
    if not promises:
        promises = [promise_of_json(each.promise) for each in events if each.what is What.EXPECTED]
    if not promises:
        raise InvalidRequest(
            f"{path} does not say what the application promises: add --source and --sink"
        )
    for each in promises:
        _check_source(path, each.source, events)
    verdicts = [judge(each, events) for each in promises]
    for verdict in verdicts:
        say_text(str(verdict))
    if report is not None:
        write_report(report, events, verdicts)
        say(f"report {report}")
    return KEPT if all(verdict.is_kept for verdict in verdicts) else BROKEN


def _check_source(path: Path, source: str, events: Sequence[Event]) -> None:
    """Raise InvalidRequest if no record of the source was written: its name may be wrong."""
    topics = sorted({event.topic: None for event in events if event.what is What.PRODUCED})
    if source not in topics:
        there = f"it has those of {', '.join(topics[:_TOPICS_SHOWN])}" if topics else "it has none"
        raise InvalidRequest(f"{path} has no records of {source}; {there}")
