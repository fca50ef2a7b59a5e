"""`tidings produce` with a repeated `--file`."""

import json
import re

import pytest

from tidings.client.loading import outgoing

pytestmark = pytest.mark.real


@pytest.fixture
def kafka(module_broker):
    module_broker.reset()
    return module_broker


@pytest.fixture
def produce(run, tmp_path, monkeypatch):
    """Return a function that writes files, given by name, and loads them."""
    monkeypatch.chdir(tmp_path)

    def produce_files(files, *options, status=0):
        words = []
        for name, text in files.items():
            (tmp_path / name).write_text(text)
            words += ["--file", name]
        return run("produce", "orders", *words, *options, stdin=files.get("-"), status=status)

    return produce_files


def values(kafka):
    return [record.value.decode() for record in kafka.records("orders")]


def dump(*texts, **fields):
    records = (
        {"partition": 0, "offset": n, "value": text, **fields} for n, text in enumerate(texts)
    )
    return "".join(json.dumps(record) + "\n" for record in records)


def test_files_and_a_pipe_are_sent_in_order_in_their_own_formats(produce, kafka):
    files = {"z.txt": "a\n\nb", "y.csv": "id\n1\n", "empty.json": "", "-": "\nc\n", "x.json": "[2]"}
    assert produce(files).stderr.splitlines() == [
        "y.csv: Columns: id (number)",
        "5 records acknowledged",
        "2 blank lines skipped",
    ]
    assert values(kafka) == ["a", "b", '{"id":1}', "c", "2"]


def test_each_whole_file_is_a_record(produce, kafka):
    produce({"a": "1\n2", "b": "3\n"}, "--format", "whole")
    assert values(kafka) == ["1\n2", "3\n"]


LETTER = dump("a", headers={"__connect.errors.topic": "payments"})


@pytest.mark.parametrize("name", ["second", "-"])
@pytest.mark.parametrize(
    ("first", "second", "options", "message"),
    [
        ("1\n", "1\n{\n", "--format jsonl", "line 2 is not a JSON document"),
        ("a\n", "a\n" + "x" * 2000, "", "line 2 has about 2,016 bytes"),
        ("a\n", "\0\n\0", "", "the input is binary data"),
        (dump("a"), dump("b", timestamp=5), "--json", "line 1 .* retention would delete it"),
        (dump("a"), dump("b", key="k", partition_count=5), "--json", "line 1 .* 5 partitions"),
        (dump("a"), LETTER, "--json --resend", "line 1 is a dead letter of payments"),
    ],
    ids=range(6),
)
def test_fault_in_a_later_file_is_found_before_anything_is_sent(
    produce, kafka, *, name, first, second, options, message
):
    configs = {"max.message.bytes": "1000", "retention.ms": "100000"}
    kafka.create_topic("orders", partitions=2, configs=configs)
    error = produce({"first": first, name: second}, *options.split(), status=1).stderr
    assert re.search(f"Nothing was sent: (second|standard input): {message}", error)
    assert values(kafka) == []


def test_files_that_overfill_a_partition_only_together_are_refused(produce, kafka):
    kafka.create_topic("orders", configs={"retention.bytes": "1500"})
    text = ("x" * 100 + "\n") * 10
    assert "retention.bytes" in produce({"a": text, "b": text}, status=1).stderr
    produce({"a": text})
    assert len(values(kafka)) == 10


@pytest.mark.parametrize("failing", [1, 4])
@pytest.mark.parametrize("partitions", [1, 3])
@pytest.mark.parametrize("as_json", [True, False])
def test_resumed_load_sends_each_record_once_although_offsets_overlap(
    produce, run, kafka, monkeypatch, *, failing, partitions, as_json
):
    monkeypatch.setattr(outgoing, "CHUNK_RECORDS", 2)
    kafka.create_topic("orders", partitions, configs={"max.message.bytes": "1000"})
    # This record is too close to the limit to be refused in advance.
    texts = [str(number).rjust(990 if number == failing else 1) for number in range(9)]
    options = ["--json"] if as_json else ["--key-separator", ":"]
    files = {
        name: dump(*some) if as_json else "".join(f"{text[-1]}:{text}\n" for text in some)
        for name, some in (("a", texts[:3]), ("b", texts[3:6]), ("c", texts[6:]))
    }
    error = produce(files, *options, status=1).stderr
    assert f"Error: {'a' if failing < 3 else 'b'}: line 2" in error
    run("topics", "alter", "orders", "--config", "max.message.bytes=5000")
    produce(files, *options, *re.search(r"--resume-at \S+(?=\.\n)", error)[0].split())
    assert sorted(map(int, values(kafka))) == [*range(9)]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--file ./a", "names .*a twice"),
        ("--file - --file -", "names standard input twice"),
        ("--json --resume-at 0:0-5", "offsets of a load with one input"),
    ],
)
def test_combination_without_a_plain_meaning_is_refused(produce, kafka, options, message):
    error = produce({"a": dump("1"), "b": dump("2")}, *options.split(), status=2).stderr
    assert re.search(message, error)
    assert values(kafka) == []
