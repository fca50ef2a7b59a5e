"""Every sentence about an anomaly is true of the lines that are printed below it.

The test reads the printed text as a person would, without the checker's own data structures. A
sentence that no rule here understands is a failure.
"""

import json
import re
from itertools import pairwise
from typing import NamedTuple

import pytest

from tests.challenge.checker.test_oracle import GENERATED, ORACLE, RUNS
from tests.challenge.workbench.test_summary import history, polled, sent
from tests.support.challenge.sample_run import record
from tidings.challenge.checker.history import load_history
from tidings.challenge.checker.verdict import INSTANCES_MAX
from tidings.challenge.workbench import summary
from tidings.challenge.workbench.report.story import StoryBuilder

LINE = re.compile(r" +(\d+) +[\d.]+ s  process (\d+) +(\w+) +\w+ +(.*?)(?:  asked for offset \d+)?")
RECORD = r"offset (\d+) \(message (\S+?)\)"
ACTOR = r'process (\d+) (polled|sent to) key "([^"]*)"'
PLACE = r"(at offset|\(seen elsewhere at offset) (\d+)\)?"


class Line(NamedTuple):
    """A quoted operation."""

    index: str
    process: str
    outcome: str
    steps: list

    def pairs(self, key, verb=None):
        """Return the offsets and messages of a key, as text. An unknown offset is None."""
        pairs = []
        for step in self.steps:
            match step:
                case ["send", name, payload] if str(name) == key and verb != "polled":
                    pairs.append(payload if isinstance(payload, list) else [None, payload])
                case ["poll", dict(records)] if verb != "sent to":
                    pairs += [pair for pair in records.get(key) or [] if pair != "…"]
        return [
            (None if offset is None or offset < 0 else str(offset), json.dumps(message))
            for offset, message in pairs
        ]

    def messages(self, key, verb):
        return [message for _, message in self.pairs(key, verb)]


RULES = []


def rule(pattern):
    return lambda check: RULES.append((re.compile(pattern), check))


def shown(lines, key):
    return {pair for line in lines for pair in line.pairs(key)}


def own_pairs(name, lines, process, verb, key):
    """Return the records of the operations in which a step took place."""
    own = lines[: 1 if name.startswith("int-") else 2]
    assert {line.process for line in own} == {process}
    return [pair for line in own for pair in line.pairs(key, verb)]


def has_step(pairs, first, second):
    """Whether two records follow each other. A send without a reply has no offset."""
    return any(
        before in (first, (None, first[1])) and after in (second, (None, second[1]))
        for before, after in pairwise(pairs)
    )


@rule(rf"{ACTOR} at offset (\d+) and next at (\d+): (.*) (?:was|were) skipped")
def _(name, lines, process, verb, key, first, second, rest):
    pairs, skipped = own_pairs(name, lines, process, verb, key), re.findall(RECORD, rest)
    ends = [[pair for pair in shown(lines, key) if pair[0] == end] for end in (first, second)]
    assert any(has_step(pairs, before, after) for before in ends[0] for after in ends[1])
    assert skipped
    for offset, message in skipped:
        assert int(first) < int(offset) < int(second)
        assert (offset, message) in shown(lines, key)
        assert not [pair for pair in pairs if pair[0] == offset or pair[1] == message]


@rule(rf"{ACTOR}: {RECORD}, then {RECORD}, which (is the same|comes before it) in the log")
def _(name, lines, process, verb, key, *words):
    first, second = words[:2], words[2:4]
    assert has_step(own_pairs(name, lines, process, verb, key), first, second)
    assert {first, second} <= shown(lines, key)
    assert first == second if words[4] == "is the same" else int(second[0]) < int(first[0])


@rule(rf"{ACTOR}: message (\S+), then message ([^\s,]+)( again|, but .*: clients saw .*)")
def _(name, lines, process, verb, key, first, second, rest):
    messages = [message for _, message in own_pairs(name, lines, process, verb, key)]
    assert (first, second) in pairwise(messages)
    seen = re.findall(RECORD, rest)
    assert set(seen) <= shown(lines, key)
    assert all(int(before[0]) < int(after[0]) for before, after in pairwise(seen))
    if between := re.match(r", but message (\S+) (lies between them|has several offsets)", rest):
        assert (between[1] in (first, second)) == (between[2] == "has several offsets")
        assert [message for _, message in seen] == [first, between[1], second]
    elif "opposite order" in rest:
        assert [message for _, message in seen] == [second, first]
    else:
        assert (rest, first) == (" again", second)


@rule(
    rf'message (\S+), sent to key "(.*)" {PLACE}, was never polled, though process (\d+) '
    rf"polled message (\S+) {PLACE}"
)
def _(_name, lines, lost, key, lost_place, lost_offset, process, reached, place, offset):
    assert lost in lines[0].messages(key, "sent to")
    assert not [line for line in lines if lost in line.messages(key, "polled")]
    polls = [line for line in lines if line.process == process]
    assert any(reached in line.messages(key, "polled") for line in polls)
    assert (lost_offset, lost) in shown(lines[:1] if lost_place == "at offset" else lines, key)
    assert (offset, reached) in shown(polls if place == "at offset" else lines, key)
    assert int(lost_offset) <= int(offset)


@rule(r'message (\S+), which process (\d+) sent to key "(.*)", was acknowledged but never polled')
def _(_name, lines, message, process, key):
    [line] = lines
    assert (line.process, line.outcome) == (process, "ok")
    assert message in set(line.messages(key, "sent to")) - set(line.messages(key, "polled"))


@rule(r'message (\S+) of key "(.*)" was polled only in the final operation, by process (\d+), .*')
def _(_name, lines, message, key, process):
    [line] = lines
    assert line.process == process
    assert message in line.messages(key, "polled")


@rule(r'message (\S+) of key "(.*)" was seen at (\d+) offsets: ([\d, ]+)( …)?')
def _(_name, lines, message, key, count, offsets, more):
    assert {(offset, message) for offset in offsets.split(", ")} <= shown(lines, key)
    assert more or len(set(offsets.split(", "))) == int(count)


@rule(r'offset (\d+) of key "(.*)" was seen to hold message (.*)')
def _(_name, lines, offset, key, messages):
    assert {(offset, message) for message in messages.split(" and message ")} <= shown(lines, key)


@rule(r'process (\d+) polled message (\S+) from key "([^"]*)"(.*)')
def _(_name, lines, process, message, key, rest):
    assert lines[-1].process == process
    assert message in lines[-1].messages(key, "polled")
    is_sent = message in lines[0].messages(key, "sent to")
    if failed := re.fullmatch(r", though its send by process (\d+) failed", rest):
        assert (lines[0].process, lines[0].outcome, is_sent) == (failed[1], "fail", True)
    elif rest == " in the transaction that sent it":
        assert (len(lines), is_sent) == (1, True)
    else:
        assert (rest, is_sent) == (", but it was never sent to that key", False)


@rule(r"(.*): a cycle")
def _(_name, lines, text):
    by_index, edges = {line.index: line for line in lines}, []
    for step in text.split("; "):
        sending = r'event (\d+) sent message (\S+) to key "(.*)", which event (\d+) polled'
        if match := re.fullmatch(sending, step):
            before, message, key, after = match.groups()
            assert message in by_index[before].messages(key, "sent to")
            assert message in by_index[after].messages(key, "polled")
        else:
            timing = (
                r"event (\d+) completed before the operation of event (\d+) began \(event (\d+)\)"
            )
            before, after, began = re.fullmatch(timing, step).groups()
            assert int(before) < int(began)
            assert by_index[began].process == by_index[after].process
        edges.append((before, after))
    assert all(edge[1] == following[0] for edge, following in pairwise([*edges, edges[0]]))


@rule(r"(\d+) operations depend on each other in a cycle, which \S+ forbids")
def _(_name, lines, count):
    assert len(lines) == min(int(count), 64)


@pytest.fixture(autouse=True)
def complete_output(monkeypatch):
    monkeypatch.setattr(summary, "INSTANCES_SHOWN", INSTANCES_MAX)
    monkeypatch.setattr(summary, "EVENTS_SHOWN", 1000)
    monkeypatch.setattr(summary, "VALUE_CHARS", 10**6)


def check_sentences(events):
    """Check the terminal's text and the report's stories. Return the number of sentences."""
    run, paragraphs = record(events), []
    for text in summary.anomaly_lines(run.verdict, events):
        if match := LINE.fullmatch(text):
            paragraphs[-1][2].append(Line(*match.groups()[:3], json.loads(match[4]) or []))
        elif match := re.match(r"(\S+): \d+ found", text):
            name = match[1]
        elif text and not text.startswith("  …"):
            paragraphs.append((name, text.strip(), []))
    for name, sentence, lines in paragraphs:
        [(match, check)] = [(m, check) for rule, check in RULES if (m := rule.fullmatch(sentence))]
        try:
            check(name, lines, *match.groups())
        except AssertionError as error:
            error.add_note("\n".join(map(str, [sentence, *lines])))
            raise
    builder = StoryBuilder(run)
    for anomalies in run.verdict.anomalies.values():
        for story in builder.stories(anomalies):
            check_story(story)
    return len(paragraphs)


def check_story(story):
    polls = [step for step in story.steps if step.is_poll]
    if match := re.match(r"Message (\S+) is missing from every successful poll", story.missing):
        successful = [step for step in polls if step.event.type == "ok"]
        assert match[1] not in {json.dumps(pair[1]) for step in successful for pair in step.pairs}
    elif match := re.fullmatch(r"Offsets? (.*) (?:is|are) missing from (.*)\.", story.missing):
        own = story.anomaly.event_indexes[: ["the poll", "both polls"].index(match[2]) + 1]
        offsets = {str(pair[0]) for step in polls if step.event.index in own for pair in step.pairs}
        assert offsets.isdisjoint(re.findall(r"\d+", match[1].partition(" and ")[0]))
    else:
        assert not story.missing


@pytest.mark.parametrize("error", [-1, 1])
def test_sentences_are_true_of_acknowledgements_that_are_off_by_one(error):
    sends = [event for offset in range(1, 21) for event in sent(0, "k", offset + error, offset)]
    polls = [
        event
        for start, end in [(1, 4), (4, 5), (5, 21)]
        for event in polled(1, {"k": [[offset, offset] for offset in range(start, end)]})
    ]
    assert check_sentences(history(*sends, *polls)) > 20


def test_sentences_are_true_of_the_generated_histories_of_the_oracle():
    assert sum(check_sentences(expected.ops) for expected in GENERATED) > 1000


@pytest.mark.extended
@pytest.mark.parametrize("name", sorted(name for name in RUNS if not RUNS[name].valid))
def test_sentences_are_true_of_the_maelstrom_runs_of_the_oracle(name):
    assert check_sentences(load_history(ORACLE / f"{name}.edn.gz"))
