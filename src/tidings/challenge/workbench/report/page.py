"""Assembles a report: the verdict, the anomalies, then the statistics."""

from collections.abc import Iterator, Sequence
from importlib.resources import files
from pathlib import Path
from typing import Final

import msgspec

from tidings.challenge.checker.verdict import INSTANCES_MAX
from tidings.challenge.workbench.figures import QUANTILES
from tidings.challenge.workbench.message_log import LoggedMessage, read_messages
from tidings.challenge.workbench.report.charts import latency_chart, lines_chart
from tidings.challenge.workbench.report.diagram import picture
from tidings.challenge.workbench.report.fault_periods import FaultPeriod, find_fault_periods
from tidings.challenge.workbench.report.messages import message_rates, pack
from tidings.challenge.workbench.report.offsets import offsets_section
from tidings.challenge.workbench.report.record import RunRecord
from tidings.challenge.workbench.report.series import Bins, cut, latencies, rates, worst_lags
from tidings.challenge.workbench.report.story import STORIES_MAX, Story, StoryBuilder, meaning
from tidings.challenge.workbench.summary import commit_summary
from tidings.web.document import document
from tidings.web.markup import Markup, join, tag

REPORT: Final = "report.html"
"""The name of the report in the store folder."""

_FAULT_MARGIN_S: Final = 0.25


def write_report(path: Path, run: RunRecord) -> None:
    """Write the report of `run` to `path`, replacing any existing file."""
    path.write_text(render_report(run), encoding="utf-8")


def render_report(run: RunRecord) -> str:
    """Return the report of `run` as HTML."""
    messages = _load(run)
    bins = cut(run.duration_s)
    faults = find_fault_periods(run.history, run.duration_s)
    stories = _stories(run)
    sections = [
        ("protocol", "Protocol errors", _protocol_errors(run)),
        ("anomalies", "Anomalies", _anomalies(run, stories, has_messages=bool(messages))),
        ("commits", "Committed offsets", _commits(run)),
        ("figures", "Operations", _figures(run)),
        ("time", "Over time", _over_time(run, bins, faults, messages)),
        ("offsets", "Offsets by key", offsets_section(run, faults)),
        ("messages", "Messages", _messages(run, messages, stories, faults)),
        ("settings", "Settings", _settings(run)),
    ]
    shown = [section for section in sections if section[2]]
    return document(
        f"{run.name}: {'invalid' if run.reasons else 'valid'}",
        _head(run),
        tag("nav", *(tag("a", title, href=f"#{name}") for name, title, _ in shown)),
        *(tag("section", tag("h2", title), body, id=name) for name, title, body in shown),
        script=asset("page.js"),
    )


def asset(name: str) -> str:
    """Return the contents of a static asset that is embedded in every page."""
    return (files("tidings.challenge.workbench.report") / "assets" / name).read_text(
        encoding="utf-8"
    )


def _load(run: RunRecord) -> list[LoggedMessage]:
    if run.messages_path is None or not run.messages_path.exists():
        return []
    return sorted(read_messages(run.messages_path), key=lambda message: message.sent)


def _stories(run: RunRecord) -> dict[str, list[Story]]:
    if not run.verdict.anomalies:
        return {}
    builder = StoryBuilder(run)
    names = sorted(run.verdict.anomalies, key=lambda name: name not in run.verdict.bad)
    return {name: list(builder.stories(run.verdict.anomalies[name])) for name in names}


def _head(run: RunRecord) -> Markup:
    verdict = "Invalid" if run.reasons else "Valid"
    summary = ", ".join(run.reasons) or "no anomalies: the clients observed a correct log"
    return tag(
        "header",
        tag("p", "Tidings workbench", class_="brand"),
        tag("h1", run.name),
        tag(
            "div",
            tag("strong", verdict, id="verdict"),
            tag("span", summary),
            class_=f"verdict {'invalid' if run.reasons else 'valid'}",
        ),
        *(tag("p", note, class_="note") for note in run.notes),
        tag("div", *_tiles(run), class_="tiles"),
    )


def _tiles(run: RunRecord) -> Iterator[Markup]:
    kinds = {name: kind for name, kind in run.figures.kinds.items() if name != "crash"}
    total = sum(kind.ok + kind.fail + kind.info for kind in kinds.values())
    ok = sum(kind.ok for kind in kinds.values())
    yield _tile(f"{run.figures.operations:,}", "operations")
    if run.rate is not None:
        yield _tile(f"{run.rate:,.0f}", "per second")
    yield _tile(f"{ok / max(1, total):.2%}", "succeeded")
    send = kinds.get("send")
    if send is not None and send.latencies_ms:
        yield _tile(duration(send.latencies_ms["p50"]), "send, p50")
        yield _tile(duration(send.latencies_ms["p99"]), "send, p99")
    if run.messages is not None:
        yield _tile(f"{run.messages.per_operation:.2f}", "server messages per operation")
    lag = run.verdict.worst_realtime_lag
    yield _tile("none" if lag is None else f"{lag.lag_s:.2f} s", "worst poll lag")


def duration(time_ms: float) -> str:
    """Format a duration in milliseconds or seconds."""
    return f"{time_ms:.1f} ms" if time_ms < 1000 else f"{time_ms / 1000:.2f} s"


def _tile(value: str, label: str) -> Markup:
    return tag("div", tag("b", value), tag("span", label), class_="tile")


def _protocol_errors(run: RunRecord) -> Markup:
    return join(
        *(
            tag(
                "article",
                tag("h3", f"{error.node} {error.problem}"),
                tag("p", f"Occurrences: {error.count:,}. The first: ", tag("code", error.line)),
                tag("p", error.advice),
                *(tag("pre", text) for text in (error.exchanges, error.stderr) if text),
            )
            for error in run.protocol_errors
        )
    )


def _commits(run: RunRecord) -> Markup:
    if run.commits is None:
        return Markup("")
    rows = [
        [name, anomaly.sentence]
        for name, anomalies in run.commits.anomalies.items()
        for anomaly in anomalies[:STORIES_MAX]
    ]
    return join(
        tag("p", _capital(commit_summary(run.commits, is_strict=run.strict_commits))),
        table(["anomaly", "example"], rows, class_="reasons") if rows else "",
    )


def _anomalies(run: RunRecord, stories: dict[str, list[Story]], *, has_messages: bool) -> Markup:
    blocks = []
    for name, examples in stories.items():
        count = run.verdict.anomaly_counts[name]
        allowed = "" if name in run.verdict.bad else " Kafka allows it."
        hidden = count - len(examples)
        remark = f"{hidden:,} more are not shown." if hidden else ""
        if hidden and count > INSTANCES_MAX:
            remark += f" The verdict lists the first {INSTANCES_MAX}."
        blocks.append(
            tag(
                "article",
                tag("h3", tag("code", name), f" {count:,} found"),
                tag("p", meaning(name) + allowed),
                *(
                    _story(story, is_open=index == 0, has_messages=has_messages)
                    for index, story in enumerate(examples)
                ),
                *([tag("p", remark, class_="dim")] if remark else []),
            )
        )
    return join(*blocks)


def _story(story: Story, *, is_open: bool, has_messages: bool) -> Markup:
    steps = [
        tag(
            "li",
            tag("time", f"{step.event.time / 1e9:.3f} s"),
            " ",
            tag("b", _capital(step.who)),
            f" {step.text}. ",
            tag("span", f"event {step.event.index}", class_="dim"),
        )
        for step in story.steps
    ]
    if story.left_out:
        steps.append(tag("li", f"… and {story.left_out} more events.", class_="dim"))
    begin_s, end_s = story.window_s
    button = tag(
        "button",
        "Show the messages in this period",
        type="button",
        class_="window",
        data_begin=f"{begin_s:.6f}",
        data_end=f"{end_s:.6f}",
    )
    missing = [tag("p", story.missing, class_="missing")] if story.missing else []
    return tag(
        "details",
        tag("summary", _capital(story.anomaly.sentence)),
        tag("ol", *steps, class_="steps"),
        *missing,
        *([tag("p", story.source)] if story.source else []),
        picture(story),
        *([button] if has_messages else []),
        class_="story",
        open="open" if is_open else None,
    )


def _capital(text: str) -> str:
    return text[:1].upper() + text[1:]


def _figures(run: RunRecord) -> Markup:
    headers = ["", "ok", "fail", "info", "available", *QUANTILES]
    rows = []
    for name, kind in run.figures.kinds.items():
        available = f"{kind.availability:.2%}" if name != "crash" else ""
        times = [duration(kind.latencies_ms[q]) for q in QUANTILES if q in kind.latencies_ms]
        counts = [f"{count:,}" for count in (kind.ok, kind.fail, kind.info)]
        rows.append([name, *counts, available, *times])
    blocks = [table(headers, rows)]
    if run.figures.errors:
        errors = [[f"{count:,}", text] for text, count in run.figures.errors.items()]
        blocks.append(tag("h3", "Errors"))
        blocks.append(table(["count", "error"], errors, class_="reasons"))
    if run.messages is not None:
        figures = run.messages
        split = ", ".join(f"{p} {n:.2f}" for p, n in figures.per_operation_by_peer.items() if n)
        blocks.append(
            tag(
                "p",
                f"Servers sent {figures.servers:,} messages, {figures.per_operation:.2f} per "
                f"operation ({split}). Another {figures.clients:,} involved clients. "
                f"{figures.lost:,} were lost.",
            )
        )
    return join(*blocks)


def table(headers: Sequence[str], rows: Sequence[Sequence[str]], *, class_: str = "") -> Markup:
    """Return a table that scrolls horizontally if it is too wide."""
    return tag(
        "div",
        tag(
            "table",
            tag("thead", tag("tr", *(tag("th", head, scope="col") for head in headers))),
            tag("tbody", *(tag("tr", *(tag("td", cell) for cell in row)) for row in rows)),
            class_=class_ or None,
        ),
        class_="scroll",
    )


def _over_time(
    run: RunRecord, bins: Bins, faults: Sequence[FaultPeriod], messages: Sequence[LoggedMessage]
) -> Markup:
    operations = run.operations
    parts = [
        tag("h3", "Latency"),
        latency_chart(latencies(operations, bins), bins, faults),
        tag("h3", "Rate"),
        lines_chart("completed operations per second", "/s", bins, rates(operations, bins), faults),
    ]
    if messages:
        parts += [
            tag("h3", "Messages"),
            lines_chart("messages per second", "/s", bins, message_rates(messages, bins), faults),
        ]
    parts += [
        tag("h3", "Real-time lag"),
        tag("p", "The maximum age of a known record that a poll failed to return."),
        lines_chart(
            "worst lag of polls, in seconds",
            "s",
            bins,
            {"worst lag": worst_lags(operations, bins)},
            faults,
            at_least=0.1,
        ),
    ]
    if faults:
        rows = [[t.fault, f"{t.begin_s:.1f} s", f"{t.end_s:.1f} s", t.detail] for t in faults]
        parts.append(
            tag(
                "details",
                tag("summary", f"The {len(faults)} faults"),
                table(["fault", "from", "to", "target"], rows, class_="reasons"),
            )
        )
    return join(*parts)


def _messages(
    run: RunRecord,
    messages: Sequence[LoggedMessage],
    stories: dict[str, list[Story]],
    faults: Sequence[FaultPeriod],
) -> Markup:
    if not messages:
        return Markup("")
    windows = [story.window_s for examples in stories.values() for story in examples]
    windows += [
        (edge_s - _FAULT_MARGIN_S, edge_s + _FAULT_MARGIN_S)
        for period in faults
        for edge_s in (period.begin_s, period.end_s)
    ]
    packed = pack(messages, windows)
    return join(
        tag(
            "p",
            "Time runs downward, with one row for each send and delivery. Click a message to see "
            "its body. ",
            _kept(packed.kept, max(packed.total, run.messages.total if run.messages else 0)),
        ),
        Markup(asset("diagram.html")),
        tag(
            "script",
            # Escape "<" so that the data cannot close the script element.
            Markup(msgspec.json.encode(packed).decode().replace("<", "\\u003c")),
            type="application/json",
            id="packed",
        ),
    )


def _kept(kept_count: int, total: int) -> str:
    if kept_count == total:
        return f"All {total:,} messages are included."
    return (
        f"{kept_count:,} of {total:,} messages are included, preferring those around anomalies and "
        "faults. The run's folder has more."
    )


def _settings(run: RunRecord) -> Markup:
    if run.settings is None:
        return Markup("")
    rows = [[_label(name), _setting(name, value)] for name, value in run.settings.items()]
    return table(["setting", "value"], rows, class_="reasons")


_LABELS = {
    "txn": "transactions",
    "max_txn_length": "operations per transaction, at most",
    "max_writes_per_key": "writes per key, at most",
    "rate": "operations per second",
    "store": "folder",
    "availability": "required availability",
    "log_stderr": "show the nodes' standard error",
    "log_net_send": "show sent messages",
    "log_net_recv": "show received messages",
}


def _label(name: str) -> str:
    return _LABELS.get(name) or name.removesuffix("_ms").removesuffix("_s").replace("_", " ")


def _setting(name: str, value: object) -> str:
    match value:
        case bool():
            return "yes" if value else "no"
        case None | []:
            return "none"
        case list() | tuple():
            return (" " if name == "command" else ", ").join(map(str, value))
        case float() | int() if name.endswith(("_s", "_ms")):
            return f"{value:g} {name.rpartition('_')[2]}"
        case _:
            return str(value)
