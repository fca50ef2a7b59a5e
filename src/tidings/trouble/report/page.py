"""Assembles the page: the verdicts, a story for each violation, and the timeline."""

from collections.abc import Iterator, Sequence
from importlib.resources import files
from pathlib import Path

from tidings.errors import InvalidRequest
from tidings.inputs.urls import without_password
from tidings.trouble.history.events import Event, What
from tidings.trouble.passwords import masked
from tidings.trouble.promises import Verdict, Violation
from tidings.trouble.promises.verdict import SHOWN_MAX
from tidings.trouble.report.packing import pack
from tidings.trouble.report.sentences import action_of, actor_of
from tidings.trouble.report.stories import highlights_of, steps_of, story_of
from tidings.web.document import document
from tidings.web.markup import Markup, join, tag

STORIES_MAX = 12
"""The most violations of one kind that get a story. The others are only counted."""

_COLORS = {
    "wrote": "c1",
    "received": "c0",
    "committed": "c2",
    "joined or left": "c3",
    "transaction": "c4",
    "refused": "c5",
    "trouble": "bad",
}


def write_report(
    path: Path,
    events: Sequence[Event],
    verdicts: Sequence[Verdict],
    summary: str = "",
    log: Sequence[str] = (),
) -> None:
    """Write the page to a file, replacing it.

    Raises:
        InvalidRequest: It cannot be written.
    """
    try:
        path.write_text(render_report(events, verdicts, summary, log), encoding="utf-8")
    except OSError as error:
        raise InvalidRequest(
            f"cannot write {path}: {error}. Choose a writable folder with free space."
        ) from error


def render_report(
    events: Sequence[Event], verdicts: Sequence[Verdict], summary: str = "", log: Sequence[str] = ()
) -> str:
    """Return a self-contained HTML page.

    `summary` has the seed and the replay command, and `log` some of the application's output.
    """
    log_text = without_password(masked("\n".join(log)))
    log_section = tag("section", tag("h2", "From the log"), tag("pre", log_text, id="log"))
    featured = _featured(verdicts)
    stories = {id(violation): story_of(violation, events) for violation in featured}
    packed, count = pack(events, [index for story in stories.values() for index in story])
    sections = [_promise(verdict, events, stories) for verdict in verdicts]
    return document(
        _title(verdicts),
        _head(events, verdicts),
        *([tag("section", *sections)] if featured else []),
        *(
            [tag("section", tag("pre", without_password(masked(summary)), id="summary"))]
            if summary
            else []
        ),
        *([log_section] if log else []),
        tag("section", tag("h2", "Timeline"), _timeline(len(events), count)),
        tag("style", Markup(_asset("lanes.css"))),
        tag("script", Markup(packed), type="text/plain", id="packed-events"),
        script=_asset("lanes.js"),
    )


def _asset(name: str) -> str:
    return (files("tidings.trouble.report") / "assets" / name).read_text(encoding="utf-8")


def _featured(verdicts: Sequence[Verdict]) -> list[Violation]:
    """Return the violations that the report explains in detail."""
    featured = []
    for verdict in verdicts:
        for kind in verdict.counts:
            featured += [item for item in verdict.violations if item.kind is kind][:STORIES_MAX]
    return featured


def _title(verdicts: Sequence[Verdict]) -> str:
    if not verdicts:
        return "what happened"
    return "promise kept" if all(verdict.is_kept for verdict in verdicts) else "promise broken"


def _head(events: Sequence[Event], verdicts: Sequence[Verdict]) -> Markup:
    troubles = sum(event.what is What.TROUBLE for event in events)
    tiles = [
        (f"{len(events):,}", "events"),
        (f"{troubles:,}", "trouble events"),
        (f"{events[-1].at if events else 0:.1f} s", "duration"),
    ]
    if verdicts:
        tiles[:1] = [
            (f"{sum(verdict.inputs for verdict in verdicts):,}", "inputs"),
            *(_output_tiles(verdicts) or [(f"{sum(v.outputs for v in verdicts):,}", "outputs")]),
        ]
    return tag(
        "header",
        tag("p", "Tidings trouble", class_="brand"),
        tag(
            "h1",
            ", ".join(f"{verdict.source} → {verdict.sink}" for verdict in verdicts) or "One run",
        ),
        *([_verdict(verdicts)] if verdicts else []),
        *(
            tag("p", masked(f"Not judged: {note}."), class_="note")
            for verdict in verdicts
            for note in verdict.notes
        ),
        tag(
            "div",
            *(tag("div", tag("b", n), tag("span", label), class_="tile") for n, label in tiles),
            class_="tiles",
        ),
    )


def _output_tiles(verdicts: Sequence[Verdict]) -> list[tuple[str, str]]:
    counts = [entry for verdict in verdicts for entry in verdict.output_counts.items()]
    return [(f"{count:,}", f"in {name}") for name, count in counts[:SHOWN_MAX]]


def _verdict(verdicts: Sequence[Verdict]) -> Markup:
    is_kept = all(verdict.is_kept for verdict in verdicts)
    counts = [(kind.value, n) for verdict in verdicts for kind, n in verdict.counts.items()]
    summary = ", ".join(f"{count:,} {name}" for name, count in counts)
    return tag(
        "div",
        tag("strong", "Kept" if is_kept else "Broken", id="verdict"),
        tag("span", summary or "every input has its output"),
        class_=f"verdict {'valid' if is_kept else 'invalid'}",
    )


def _promise(verdict: Verdict, events: Sequence[Event], stories: dict[int, list[int]]) -> Markup:
    blocks: list[Markup] = []
    for kind, count in verdict.counts.items():
        violations = [item for item in verdict.violations if item.kind is kind]
        featured = [item for item in violations if id(item) in stories]
        left = count - len(featured)
        blocks += [
            tag("h2", f"{kind.value.capitalize()}: {count:,}"),
            *(
                _story(item, events, stories[id(item)], is_open=not blocks and not position)
                for position, item in enumerate(featured)
            ),
            *([tag("p", f"{left:,} more.", class_="dim")] if left else []),
        ]
    return join(*blocks)


def _story(
    violation: Violation, events: Sequence[Event], story: list[int], *, is_open: bool
) -> Markup:
    shown = steps_of(violation, events, story)
    highlights = highlights_of(violation, events, story)
    steps = [
        tag(
            "li",
            tag("time", f"{event.at:.3f} s"),
            " ",
            tag("b", masked(actor_of(event))),
            f" {masked(action_of(event))}",
            class_="proof" if index in highlights else None,
        )
        for index, event in shown.items()
    ]
    return tag(
        "details",
        tag("summary", masked(violation.sentence)),
        tag(
            "div",
            class_="lanes story-lanes",
            data_events=" ".join(map(str, story)),
            data_proof=" ".join(map(str, highlights)),
        ),
        tag("ol", *steps, class_="steps"),
        class_="story",
        open="open" if is_open else None,
    )


def _legend() -> Iterator[Markup]:
    """Yield the colors that `lanes.js` uses."""
    for name, color in _COLORS.items():
        yield tag("span", tag("span", class_=f"key {color}"), name, class_="entry")


def _timeline(total: int, count: int) -> Markup:
    left = total - count
    waits = f" {left:,} more are omitted, mostly empty fetches." if left else ""
    return join(
        tag("p", f"Each event has a column.{waits}"),
        tag("canvas", id="overview", height=44),
        Markup(
            '<input id="position" type="range" min="0" value="0" aria-label="position in the run">'
        ),
        tag("p", class_="dim", id="span", role="status"),
        tag("p", *_legend(), class_="legend"),
        tag("div", class_="lanes", id="timeline", tabindex=0, aria_label="events by lane"),
        tag("p", "Select an event to see its details.", id="chosen", aria_live="polite"),
    )
