"""Reads a run back from its folder."""

from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from tidings.challenge.checker.history import Event, load_history
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.verdict import Verdict
from tidings.challenge.workbench.figures import MessageFigures, measure
from tidings.challenge.workbench.message_log import MESSAGES
from tidings.challenge.workbench.report.record import RunRecord
from tidings.challenge.workbench.summary import muted_lines, reasons
from tidings.errors import InvalidRequest
from tidings.types import Json

HISTORY: Final = "history.jsonl"
RESULTS: Final = "results.json"

INTERRUPTED: Final = "interrupted: this judges only what happened until then, without final polls"


class _Results(msgspec.Struct):
    """What `results.json` holds, as far as a report needs it."""

    settings: dict[str, Json]
    interrupted: bool = False
    main_phase_s: float = 0.0
    main_phase_operations: int = 0
    messages: MessageFigures | None = None


def load_record(
    path: Path, history: Sequence[Event] | None = None, verdict: Verdict | None = None
) -> RunRecord:
    """Return the run whose history is in `path`.

    Args:
        path: The history; the other files of the run are beside it, if there are any.
        history: Its events, if they are read already.
        verdict: The judgement, if it is known already.

    Raises:
        InvalidRequest: The file is no history, or the results beside it are none.
    """
    events = load_history(path) if history is None else history
    judged = check(events) if verdict is None else verdict
    results = _read_results(path) if path.name == HISTORY else None
    notes = [line[:1].upper() + line[1:] for line in muted_lines(events)]
    if results is None:
        return RunRecord(
            name=path.name,
            history=events,
            verdict=judged,
            reasons=reasons(judged),
            figures=measure(events),
            notes=notes,
        )
    return RunRecord(
        name=str(results.settings.get("name", path.parent.name)),
        history=events,
        verdict=judged,
        reasons=reasons(judged, results.settings.get("availability")),
        figures=measure(events),
        notes=[INTERRUPTED.capitalize() + ".", *notes] if results.interrupted else notes,
        settings=results.settings,
        messages=results.messages,
        rate=results.main_phase_operations / results.main_phase_s if results.main_phase_s else None,
        messages_path=path.parent / MESSAGES,
    )


def _read_results(path: Path) -> _Results | None:
    beside = path.parent / RESULTS
    if not beside.exists():
        return None
    try:
        return msgspec.json.decode(beside.read_bytes(), type=_Results)
    except msgspec.MsgspecError as error:
        raise InvalidRequest(
            f"{beside}: not the results of a run: {error}. Move it away to judge the history alone."
        ) from error
