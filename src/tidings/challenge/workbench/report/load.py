"""Loads a run from its folder."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

import msgspec

from tidings.challenge.checker.commits import check_commits
from tidings.challenge.checker.history import Event, load_history
from tidings.challenge.checker.kafka import check
from tidings.challenge.checker.verdict import Verdict
from tidings.challenge.workbench.diagnostics import ProtocolError
from tidings.challenge.workbench.figures import MessageFigures, measure
from tidings.challenge.workbench.message_log import MESSAGES
from tidings.challenge.workbench.report.record import RunRecord
from tidings.challenge.workbench.summary import count_anomalies, muted_lines, reasons
from tidings.errors import InvalidRequest
from tidings.types import Json

HISTORY: Final = "history.jsonl"
COMMITS: Final = "commits.jsonl"
RESULTS: Final = "results.json"

INTERRUPTED: Final = "interrupted: the verdict covers only a partial history, without final polls"


class Results(msgspec.Struct):
    """The fields of `results.json` that cannot be derived from the histories."""

    settings: dict[str, Json]
    interrupted: bool = False
    main_phase_s: float = 0.0
    main_phase_operations: int = 0
    messages: MessageFigures | None = None
    protocol_errors: list[ProtocolError] = []


def load_record(
    path: Path,
    history: Sequence[Event] | None = None,
    verdict: Verdict | None = None,
    *,
    results: Results | None = None,
    strict_commits: bool = False,
) -> RunRecord:
    """Load the run whose history is in `path`.

    Args:
        path: The history. The run's other files, if any, are in the same folder.
        history: Its events, if they are already loaded.
        verdict: Its verdict, if it is already known.
        results: The results, if they are already known.
        strict_commits: Treat anomalies of committed offsets as fatal, even if the run did not.

    Raises:
        InvalidRequest: A file is invalid, or `strict_commits` is set and there is no commit
            history.
    """
    events = load_history(path) if history is None else history
    verdict = check(events) if verdict is None else verdict
    results = results or _read_results(path)
    settings = {} if results is None else results.settings
    strict_commits = strict_commits or settings.get("strict_commits", False)
    commit_history = _read_commit_history(path, is_required=strict_commits)
    commits = None if commit_history is None else check_commits(commit_history)
    causes = reasons(verdict, settings.get("availability"))
    if strict_commits and commits is not None:
        causes += count_anomalies(commits)
    notes = [line[:1].upper() + line[1:] for line in muted_lines(events)]
    record = RunRecord(
        name=path.name,
        history=events,
        verdict=verdict,
        reasons=causes,
        figures=measure(events),
        notes=notes,
        commit_history=commit_history or (),
        commits=commits,
        strict_commits=strict_commits,
    )
    if results is None:
        return record
    return replace(
        record,
        name=str(settings.get("name", path.parent.name)),
        notes=[INTERRUPTED.capitalize() + ".", *notes] if results.interrupted else notes,
        settings=settings,
        messages=results.messages,
        rate=results.main_phase_operations / results.main_phase_s if results.main_phase_s else None,
        messages_path=path.parent / MESSAGES,
        protocol_errors=results.protocol_errors,
    )


def _read_commit_history(history: Path, *, is_required: bool) -> list[Event] | None:
    path = history.with_name(COMMITS)
    if history.name == HISTORY and path.exists():
        return load_history(path)
    if is_required:
        raise InvalidRequest(
            f"--strict-commits needs the {HISTORY} and {COMMITS} that `tidings challenge` saves in "
            f"one folder. {history} alone does not record commits."
        )
    return None


def _read_results(history: Path) -> Results | None:
    path = history.with_name(RESULTS)
    if history.name != HISTORY or not path.exists():
        return None
    try:
        return msgspec.json.decode(path.read_bytes(), type=Results)
    except msgspec.MsgspecError as error:
        raise InvalidRequest(
            f"{path}: invalid results file: {error}. Remove it to check only the history."
        ) from error
