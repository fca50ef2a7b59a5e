"""Implements `tidings challenge` and `tidings check`: run, save, judge and report.

Exit statuses: 0 valid, 1 anomalies, 2 could not run, 130 interrupted. An interrupt ends the run
at once; the history until then is saved and judged. Without final polls it is unknown which records
would have stayed unseen, so the status is 130 whatever the verdict.
"""

import asyncio
import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from tidings.challenge.checker.history import find_history, load_history, save_history
from tidings.challenge.checker.kafka import check, require_kafka_workload
from tidings.challenge.checker.verdict import Verdict
from tidings.challenge.workbench.figures import Figures, MessageFigures, measure, measure_messages
from tidings.challenge.workbench.report.compare import (
    COMPARISON,
    Compared,
    summarize,
    table_lines,
    write_comparison,
)
from tidings.challenge.workbench.report.load import HISTORY, INTERRUPTED, RESULTS, load_record
from tidings.challenge.workbench.report.page import REPORT, write_report
from tidings.challenge.workbench.report.record import RunRecord
from tidings.challenge.workbench.runner import Outcome, Say, Spectator, precise_loop
from tidings.challenge.workbench.runner import run as carry_out_run
from tidings.challenge.workbench.settings import Settings
from tidings.challenge.workbench.summary import (
    anomaly_lines,
    figure_lines,
    join,
    lag_lines,
    message_lines,
    muted_lines,
    reasons,
    verdict_lines,
)
from tidings.errors import InvalidRequest
from tidings.types import Json

EXIT_VALID: Final = 0
EXIT_ANOMALIES: Final = 1
EXIT_COULD_NOT_RUN: Final = 2
EXIT_INTERRUPTED: Final = 130


def challenge(settings: Settings, spectator: Spectator) -> int:
    """Carry out one run, save and judge it, and return the exit status.

    Args:
        settings: The options of the run; `settings.store` is where everything is saved.
        spectator: Watches, and takes the report, line by line.
    """
    status, _ = _carry_out(settings, spectator)
    return status


def compare(all_settings: Sequence[Settings], store: Path, spectator: Spectator) -> int:
    """Carry out several runs in turn, show them side by side, and return the worst exit status.

    Args:
        all_settings: The options of the runs; each has its own name and store.
        store: Where the comparison is saved.
        spectator: Watches, and takes the reports, line by line.
    """
    compared: list[Compared] = []
    worst = EXIT_VALID
    for settings in all_settings:
        spectator.say(f"\n{settings.name}")
        status, run = _carry_out(settings, spectator)
        worst = max(worst, status)
        if run is not None:
            compared.append(summarize(run))
        if status == EXIT_INTERRUPTED:
            break
    if compared:
        write_comparison(store / COMPARISON, compared, all_settings[0].seed)
        lines = [*table_lines(compared), f"comparison {store / COMPARISON}"]
        spectator.say("\n" + "\n".join(lines))
    return worst


def _carry_out(settings: Settings, spectator: Spectator) -> tuple[int, RunRecord | None]:
    with asyncio.Runner(loop_factory=precise_loop) as runner:
        outcome = runner.run(_run_until_signal(settings, spectator))
    save_history(settings.store / HISTORY, outcome.history)
    if outcome.failure is not None:
        _save_results(settings, {"failure": outcome.failure})
        spectator.say(f"could not run: {outcome.failure}")
        return EXIT_COULD_NOT_RUN, None
    return _judge_outcome(settings, outcome, spectator.say)


def check_file(path: Path, *, say: Say, report: Path | None = None, ww_deps: bool = False) -> int:
    """Judge the history in `path`, write a report if `report` is given, and return the exit status.

    Args:
        path: A history, or the folder of a run.
        say: Takes the verdict.
        report: Where to write a report.
        ww_deps: Whether the order of sends counts as a dependency.

    Raises:
        InvalidRequest: There is no history of the kafka workload.
    """
    path = find_history(path)
    history = load_history(path)
    try:
        require_kafka_workload(history)
    except InvalidRequest as no:
        raise InvalidRequest(f"{path}: {no}") from no
    run = load_record(path, history, check(history, ww_deps=ww_deps))
    text = join(
        anomaly_lines(run.verdict, run.history),
        [""],
        figure_lines(run.figures),
        lag_lines(run.verdict),
        [""],
        muted_lines(run.history),
        verdict_lines(run.verdict, run.availability),
    )
    say(text)
    if report is not None:
        write_report(report, run)
        say(f"report    {report}")
    return _status(run)


def _status(run: RunRecord) -> int:
    return EXIT_ANOMALIES if run.reasons else EXIT_VALID


async def _run_until_signal(settings: Settings, spectator: Spectator) -> Outcome:
    interrupt = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGINT, signal.SIGTERM):
        loop.add_signal_handler(number, interrupt.set)
    return await carry_out_run(settings, spectator=spectator, interrupt=interrupt)


def _judge_outcome(settings: Settings, outcome: Outcome, say: Say) -> tuple[int, RunRecord]:
    verdict = check(outcome.history)
    if outcome.is_interrupted:
        verdict = _without_unseen(verdict)
    figures = measure(outcome.history)
    messages = measure_messages(outcome.traffic, figures.operations)
    _save_results(settings, _results(outcome, verdict, figures, messages, settings.availability))
    run = load_record(settings.store / HISTORY, outcome.history, verdict)
    write_report(settings.store / REPORT, run)
    say(
        join(
            anomaly_lines(verdict, outcome.history),
            [""],
            figure_lines(figures),
            [_rate_line(settings, outcome)],
            message_lines(messages),
            lag_lines(verdict),
            [f"{'report':<10}{settings.store / REPORT}", ""],
            muted_lines(outcome.history),
            verdict_lines(verdict, settings.availability),
        )
    )
    if outcome.is_interrupted:
        say(INTERRUPTED)
        return EXIT_INTERRUPTED, run
    return _status(run), run


def _without_unseen(verdict: Verdict) -> Verdict:
    """Return the verdict of a run without final polls, in which everything recent is unseen."""
    bad = [name for name in verdict.bad if name != "unseen"]
    anomalies = {name: found for name, found in verdict.anomalies.items() if name != "unseen"}
    return msgspec.structs.replace(verdict, valid=not bad, bad=bad, anomalies=anomalies)


def _rate_line(settings: Settings, outcome: Outcome) -> str:
    rate = outcome.main_phase_operations / max(outcome.main_phase_s, 1e-9)
    return (
        f"{'rate':<10}{rate:>9.1f} operations a second over {outcome.main_phase_s:.1f} s "
        f"({settings.rate:g} wanted)"
    )


def _results(
    outcome: Outcome,
    verdict: Verdict,
    figures: Figures,
    messages: MessageFigures,
    availability: float | None,
) -> dict[str, Json]:
    return {
        "valid": not reasons(verdict, availability),
        "interrupted": outcome.is_interrupted,
        "muted": list(muted_lines(outcome.history)),
        "main_phase_s": outcome.main_phase_s,
        "main_phase_operations": outcome.main_phase_operations,
        "verdict": verdict,
        "figures": figures,
        "messages": messages,
    }


def _save_results(settings: Settings, results: dict[str, Json]) -> None:
    text = msgspec.json.format(
        msgspec.json.encode({"settings": settings.as_json(), **results}), indent=2
    )
    (settings.store / RESULTS).write_bytes(text + b"\n")
