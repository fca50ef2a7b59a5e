"""Suggests what a command line of `tidings trouble` may have left out.

A service that fails without trouble is more often described incompletely than broken. The history
shows what it read and wrote, and each kind of mismatch has an option that describes it.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from math import ceil

from tidings.inputs.quantities import counted
from tidings.trouble.history.events import Event, What, has_client, is_empty_fetch
from tidings.trouble.history.keys import fields_of, is_missing
from tidings.trouble.promises.flow import Flow
from tidings.trouble.promises.matching import key_of_output
from tidings.trouble.promises.names import describes_delivery, is_lease
from tidings.trouble.promises.verdict import Breach, Doubts
from tidings.trouble.supervision.guards.written_files import describe_files
from tidings.trouble.supervision.missing_topics import UNKNOWN_TOPIC
from tidings.trouble.supervision.resources import Resources
from tidings.trouble.supervision.result import Result
from tidings.trouble.supervision.task import FOLDER_VARIABLE

TOPICS_MAX = 10
"""The most topics or fields that a sentence names."""

LONGER_WAIT_FACTOR = 10
"""The suggested idle timeout, as a multiple of the one that has expired."""

IDLE_PRODUCER = (
    "Without trouble, the application stored no record in Kafka. If it should have, see its log. "
    "If it needs a topic that does not exist, add --topic NAME."
)
_COUNTED_TWICE = (
    "A record can be delivered again, and a request that seems to fail may have been executed. To "
    "count each input once, store its id in the same atomic write, and skip the known ids."
)


def diagnose_topics(baseline: Result) -> Doubts:
    """Return a doubt if a baseline seems to have missed a topic. No request has its name."""
    log = f"see {baseline.output}"
    if baseline.lacks_topic:
        stored = "stored no record in Kafka, and " if baseline.has_idle_producer else ""
        doubt = f"the application {stored}asked for a topic which never existed: {log}"
    elif baseline.awaits_topic:
        doubt = (
            "the application kept listing all topics, and wrote no result to any, as if it waited "
            f"for its topic: {log}. If it need not write one, use --sparse-output"
        )
    else:
        return {}
    return {("--topic", "NAME"): doubt}


def diagnose_files(resources: Resources) -> str:
    """Name the files that may explain why runs without trouble disagree; empty without any."""
    if not (inherited := resources.protection.files.inherited):
        return ""
    other_way = "" if resources.stack else ", or name an SQLite file with --database"
    return (
        f"The cause may be state that one run left for the next, in {describe_files(inherited)}. "
        f"Let the application keep its state in ${FOLDER_VARIABLE}{other_way}. Remove what the "
        "runs have written there first, since Tidings never does."
    )


def diagnose_wait(result: Result) -> str:
    """Offer a longer wait if a run's differences may be unfinished work; otherwise return ""."""
    has_stages = any(p.baseline and p.baseline.has_stages for p in result.promises)
    # No wait takes back a repeat, or a count of attempts.
    overcounted = {option for verdict in result.verdicts for option in verdict.overcounted}
    subjects = [o[-1] for o in result.doubts if o[:1] == ("--ignore",) and o not in overcounted]
    may_catch_up = (
        Breach.DIFFERENT in result.causes
        or (Breach.LOST in result.causes and (has_stages or subjects))
        or any(is_lease(name) or not describes_delivery(name) for name in subjects)
    )
    is_settled = any(v.has_given_up or "--idle-timeout" in str(v.remarks) for v in result.verdicts)
    if is_settled or not (result.waited_s and may_catch_up):
        return ""
    return (
        f"The search waited {result.waited_s:g} s without progress. If the application catches up "
        "later, as when its claim on a row expires, shorten that delay for the test, or add "
        f"--idle-timeout {ceil(LONGER_WAIT_FACTOR * result.waited_s)}."
    )


def diagnose_baseline(result: Result) -> list[str]:
    """Return lines that show what the application did, and the options that would describe it."""
    # kafka-go looks for its topic among all that exist, so no request has the name.
    if result.status and UNKNOWN_TOPIC.search(result.describe()):
        return ["If it needs a topic that does not exist, add --topic NAME."]
    if not result.breaches:
        return []
    flows = _flows(result)
    if not flows:
        return []
    advice = dict.fromkeys(line for flow in flows for line in _advice(flow, result))
    return [
        f"The application read {_listed(_records_read(result.history))}.",
        f"It wrote {_listed(_records_written(flows[0]))}.",
        *(["If it works as intended, its description is incomplete:"] if advice else []),
        *(f"  {line}" for line in advice),
    ]


def diagnose_trouble(result: Result) -> list[str]:
    """Return the options that would explain a failure under trouble, the least lenient first."""
    flows = [flow for flow in _flows(result) if flow.promise.sinks]
    advice = [line for flow in flows for line in (*_unnamed_sinks(flow), *_unmatched_sinks(flow))]
    advice += filter(None, [diagnose_wait(result)])
    # Ignoring a total, or the columns that follow from it, would hide the bug.
    if Breach.DIFFERENT in result.causes and not result.causes & {Breach.REPEATED, Breach.LOST}:
        advice.append("If a column or an output may differ, add --ignore NAME or NAME.COLUMN.")
    if Breach.DIFFERENT in result.breaches and Breach.REPEATED in result.causes:
        advice.append(_COUNTED_TWICE)
    return list(dict.fromkeys(advice))


def _flows(result: Result) -> list[Flow]:
    return [Flow(part, result.history) for promise in result.promises for part in promise.parts]


def _records_read(events: Sequence[Event]) -> dict[str, int]:
    offsets: dict[str, set[tuple[int, int]]] = {}
    for event in events:
        if event.what is What.FETCHED:
            received = range(event.first, event.last + 1)
            offsets.setdefault(event.topic, set()).update((event.partition, n) for n in received)
    return {topic: len(received) for topic, received in offsets.items()}


def _records_written(flow: Flow) -> Counter[str]:
    counts: Counter[str] = Counter()
    for event in flow.events:
        is_input = event.topic in flow.promise.origins
        if (event.what is What.APPEARED and not is_input) or (
            event.what is What.PRODUCED and has_client(event) and not is_input
        ):
            counts[event.topic] += len(event.records)
    return counts


def _listed(counts: dict[str, int]) -> str:
    topics = list(counts)[:TOPICS_MAX]
    return (
        ", ".join(f"{topic} ({counted(counts[topic], 'record')})" for topic in topics) or "nothing"
    )


def _advice(flow: Flow, result: Result) -> Iterator[str]:
    breaches, missing = result.breaches, list(flow.missing())
    if missing and flow.promise.sinks:
        yield from ([*_unnamed_sinks(flow), *_unmatched_sinks(flow)] or _on_missing_outputs(flow))
    if Breach.EARLY in breaches:
        yield (
            "If it keeps a record in an outbox or in another service between the commit and the "
            "output, add --any-offsets."
        )
    if Breach.LATE in breaches:
        yield "If it keeps its offsets elsewhere, or repeats records on purpose, add --any-offsets."
    if Breach.DISORDERED in breaches:
        yield "If it processes the records of one key in parallel, add --any-order."
    if Breach.REPEATED in breaches:
        yield "If a record has several outputs by design, omit --once."


def _unnamed_sinks(flow: Flow) -> Iterator[str]:
    last_topics = dict.fromkeys(
        copies[-1].topic
        for matched, record in flow.missing()
        if (copies := flow.transit.unread.get(matched.key))
        or ((copies := flow.transit.copies.get(matched.key)) and flow.is_lost(matched, record))
    )
    for topic in last_topics:
        yield (
            f"Records without an output ended in {topic}. If that counts as an output, as a "
            f"dead-letter topic does, add --sink {topic}."
        )


def _unmatched_sinks(flow: Flow) -> Iterator[str]:
    """Yield advice for a sink in which outputs may be, but under a name that was not given."""
    promise = flow.promise
    keyless = {
        output.topic: list(fields_of(output.content))[:TOPICS_MAX]
        for output in flow.outputs
        if is_missing(key_of_output(promise, output.content))
    }
    for topic, fields in keyless.items() if any(flow.missing()) else ():
        yield f"Records in {topic} lack the key: name its field there with {_sink_key(fields)}"


def _sink_key(fields: Sequence[str]) -> str:
    return "--sink-key FIELD." + (f" Their fields are {', '.join(fields)}." if fields else "")


def _on_missing_outputs(flow: Flow) -> Iterator[str]:
    promise = flow.promise
    read = _records_read(flow.events)
    if any(outputs for matched in flow.matches for outputs in matched.outputs):
        if all(any(matched.outputs) for matched, _ in flow.missing()):
            yield (
                "Records with equal keys share outputs. If it aggregates them, omit --sink, and "
                "check the result with --check."
            )
        else:
            yield (
                "Some records have an output. If it ignores the others on purpose, remove them "
                "from the input. If they go to a table, add --sink-command."
            )
    elif flow.outputs:
        fields = list(fields_of(flow.outputs[0].content))[:TOPICS_MAX]
        yield f"No output has the key of an input: name its field with {_sink_key(fields)}"
    elif written := [name for name in _records_written(flow) if name not in read]:
        yield f"If its outputs are in {written[0]}, use --sink {written[0]}."
    elif any(
        event.what is What.FETCHED and event.topic in promise.origins and not is_empty_fetch(event)
        for event in flow.events
    ):
        yield "If its outputs are outside Kafka, list them with --sink-command."
        yield (
            "If it cannot parse the input, see its log, and add --input-header, --input-schema or "
            "--input-command."
        )
        if empty := [name for name in read if not read[name] and name not in promise.sinks]:
            yield f"If it joins the input with {empty[0]}, fill that topic with --setup."
