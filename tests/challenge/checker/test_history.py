"""Saving and loading histories. Errors name the file and line."""

import contextlib
import gzip
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.challenge.checker.history import (
    LINE_BYTES_MAX,
    Event,
    find_history,
    load_history,
    save_history,
)
from tidings.challenge.checker.kafka import check
from tidings.errors import InvalidRequest

EVENTS = [
    Event(index=0, time=5, type="invoke", process=0, f="assign", value=["8"]),
    Event(index=1, time=6, type="ok", process=0, f="assign", value=["8"], seek_to_beginning=True),
    Event(index=2, time=7, type="info", process="nemesis", f="start-partition", value=None),
    Event(index=3, time=8, type="invoke", process=1, f="poll", value=[["poll"]]),
    Event(index=4, time=9, type="ok", process=1, f="poll", value=[["poll", {"8": [[0, 1]]}]]),
    Event(index=5, time=9, type="fail", process=1, f="send", error=["unavailable", "é \n"]),
]
EDN = """\
{:index 0, :time 5, :type :invoke, :process 0, :f :assign, :value ["8"]}
{:index 1, :time 6, :type :ok, :process 0, :f :assign, :value ["8"], :seek-to-beginning? true}

{:index 2, :time 7, :type :info, :process :nemesis, :f :start-partition, :value nil}
{:index 3, :time 8, :type :invoke, :process 1, :f :poll, :value [[:poll]], :poll-ms 1000}
#op{:index 4, :time 9, :type :ok, :process 1, :f :poll, :value [[:poll {"8" [[0 1]]}]]}
{:index 5, :time 9, :type :fail, :process 1, :f :send, :error [:unavailable "é \\n"]}
"""
LINE = b'{"index":0,"time":0,"type":"ok","process":0,"f":"poll"}\n'


@pytest.mark.parametrize("name", ["history.jsonl", "history.jsonl.gz"])
def test_history_round_trip(tmp_path: Path, name: str) -> None:
    save_history(tmp_path / name, EVENTS)
    assert load_history(str(tmp_path / name)) == EVENTS


def test_saving_a_history_is_deterministic(tmp_path: Path) -> None:
    save_history(tmp_path / "a.jsonl.gz", EVENTS)
    save_history(tmp_path / "a.jsonl.gz", EVENTS)
    first = (tmp_path / "a.jsonl.gz").read_bytes()
    assert first[4:8] == bytes(4), "the gzip header must not contain a timestamp"
    assert gzip.decompress(first).count(b"\n") == len(EVENTS)


def test_jepsen_edn_history_is_loaded(tmp_path: Path) -> None:
    (tmp_path / "history.edn").write_text(EDN)
    (tmp_path / "history.edn.gz").write_bytes(gzip.compress(EDN.encode()))
    assert load_history(tmp_path / "history.edn") == EVENTS
    assert load_history(tmp_path / "history.edn.gz") == EVENTS


def test_multiline_edn_event_is_loaded(tmp_path: Path) -> None:
    """Clojure prints exceptions on several indented lines."""
    first, second, *others = EDN.splitlines(keepends=True)
    error = ', :exception #error {\n :cause "x"\n :via\n [{:type a.B\n   :at [c.D 0x1]}]}}'
    path = tmp_path / "history.edn"
    path.write_text(first + second.rstrip("\n}") + error + "\n" + "".join(others))
    assert load_history(path) == EVENTS
    path.write_text(f"[{EDN.replace(chr(10), chr(10) + ' ')}]")
    assert load_history(path) == EVENTS


@pytest.mark.parametrize("separator", ["\n; seen by hand\n#_ {:index 7}\n", "\r", " "])
def test_edn_comments_and_separators_are_accepted(tmp_path: Path, separator: str) -> None:
    path = tmp_path / "history.edn"
    path.write_bytes(("; my run\n" + EDN.replace("\n", separator)).encode())
    assert load_history(path) == EVENTS


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_history_with_byte_order_mark_is_loaded(tmp_path: Path, encoding: str) -> None:
    path = tmp_path / "history.edn"
    path.write_bytes(EDN.replace("\n", "\r\n").encode(encoding))
    assert load_history(path) == EVENTS


def test_history_is_found_in_run_directory(tmp_path: Path) -> None:
    run = tmp_path / "store" / "20260101"
    run.mkdir(parents=True)
    (run.parent / "latest").symlink_to(run.name)
    with pytest.raises(InvalidRequest, match=r"Specify one of its runs, such as .*latest\."):
        find_history(run.parent)
    with pytest.raises(InvalidRequest, match="Specify a history file"):
        find_history(run)
    (run / "history.edn").write_text(EDN)
    assert find_history(run.parent / "latest") == run.parent / "latest" / "history.edn"
    assert find_history(run / "history.edn") == run / "history.edn"


def test_human_readable_history_is_rejected(tmp_path: Path) -> None:
    (tmp_path / "history.txt").write_text('0\t:invoke\t:send\t[[:send "0" 1]]\n')
    with pytest.raises(InvalidRequest, match=r"Check the history\.edn in the same folder"):
        load_history(tmp_path / "history.txt")


def test_empty_file_is_an_empty_history(tmp_path: Path) -> None:
    (tmp_path / "history.jsonl").write_text("\n\n")
    assert load_history(tmp_path / "history.jsonl") == []


@pytest.mark.parametrize(
    "line",
    [
        LINE[:-20],
        b"[]",
        b"null",
        b'{"index":0}',
        b'{"index":"0","time":0,"type":"ok","process":0,"f":"poll"}',
        b'{"index":0,"time":0,"type":"done","process":0,"f":"poll"}',
        b'{"index":0,"time":0,"type":"ok","process":0,"f":"\xff"}',
        b'{"index":0,"time":0,"type":"ok","process":0,"f":"poll","value":' + b"[" * 100_000,
    ],
)
def test_invalid_json_event_is_rejected_with_file_and_line(tmp_path: Path, line: bytes) -> None:
    path = tmp_path / "history.jsonl"
    path.write_bytes(LINE + b"\n" + line)
    with pytest.raises(InvalidRequest, match=r"history\.jsonl, line 3: not an event of a history"):
        load_history(path)


@pytest.mark.parametrize(
    ("line", "error_pattern"),
    [
        (EDN.splitlines()[0][:-9], "line 2: not an event of a history: line 1, column 1: "),
        ('{:index 0, :value [1 "}', "column 22: invalid EDN"),
        ("[:index 0]", "Expected `object`, got `array`"),
        ("{:index 0}", "missing required field `time`"),
        ("{0 1}", "not an event of a history"),
        ("{:index 0} {:index 1}", "missing required field `time`"),
        ("[" * 1000, "nested more than 256 levels deep"),
    ],
)
def test_invalid_edn_event_is_rejected_with_file_and_line(
    tmp_path: Path, line: str, error_pattern: str
) -> None:
    path = tmp_path / "history.edn"
    path.write_text(EDN.splitlines()[0] + "\n" + line)
    with pytest.raises(InvalidRequest, match=error_pattern) as raised:
        load_history(path)
    assert "history.edn, line 2: " in str(raised.value)
    assert "remove it" in str(raised.value)


def test_unknown_file_extension_is_rejected(tmp_path: Path) -> None:
    for name in ("history.json", "history", "history.gz", "history.edn.xz"):
        with pytest.raises(InvalidRequest, match=r"the file name must end in \.jsonl"):
            load_history(tmp_path / name)
    with pytest.raises(InvalidRequest, match="must end in"):
        save_history(tmp_path / "history.edn", EVENTS)


def test_unreadable_file_is_rejected(tmp_path: Path) -> None:
    compressed = gzip.compress(LINE * 100)
    (tmp_path / "text.jsonl.gz").write_bytes(LINE)
    (tmp_path / "short.jsonl.gz").write_bytes(compressed[: len(compressed) // 2])
    (tmp_path / "broken.jsonl.gz").write_bytes(compressed[:12] + b"\xff\xff" + compressed[14:])
    for name in ("missing.jsonl", "text.jsonl.gz", "short.jsonl.gz", "broken.jsonl.gz"):
        with pytest.raises(InvalidRequest, match=rf"{name}: cannot be read"):
            load_history(tmp_path / name)
    with pytest.raises(InvalidRequest, match="cannot be read or written"):
        save_history(tmp_path / "no" / "history.jsonl", EVENTS)


def test_overlong_line_is_rejected(tmp_path: Path) -> None:
    path = tmp_path / "history.jsonl"
    with path.open("wb") as file:
        file.write(LINE)
        file.truncate(LINE_BYTES_MAX + 100)
    with pytest.raises(InvalidRequest, match="line 2: longer than"):
        load_history(path)


@given(st.binary(max_size=200))
def test_arbitrary_bytes_are_loaded_or_rejected(
    tmp_path_factory: pytest.TempPathFactory, data: bytes
) -> None:
    folder = tmp_path_factory.mktemp("histories")
    for name in ("history.jsonl", "history.edn"):
        (folder / name).write_bytes(data)
        with contextlib.suppress(InvalidRequest):
            load_history(folder / name)


def test_jepsen_rebalance_log_is_loaded(tmp_path: Path) -> None:
    path = tmp_path / "history.edn"
    path.write_text(
        "{:index 1, :time 2, :type :ok, :process 0, :f :txn, :value [[:poll {}]], "
        ":rebalance-log [{:keys [1 2], :type :assigned} {:keys []}]}"
    )
    assert load_history(path)[0].rebalanced == ["1", "2"]


@pytest.mark.parametrize(
    ("name", "text"),
    [
        (
            "history.edn",
            (
                "{:index 0, :time 1, :type :invoke, :process 0, :f :poll, :value [[:poll]]}\n"
                '{:index 1, :time 2, :type :ok, :process 0, :f :poll, :value [[:poll {"9" nil}]]}\n'
            ),
        ),
        (
            "history.jsonl",
            (
                '{"index":0,"time":1,"type":"invoke","process":0,"f":"poll","value":[["poll"]]}\n'
                '{"index":1,"time":2,"type":"ok","process":0,"f":"poll","value":[["poll",{"9":null}]]}'
            ),
        ),
    ],
)
def test_null_poll_result_is_valid(tmp_path: Path, name: str, text: str) -> None:
    (tmp_path / name).write_text(text)
    verdict = check(load_history(tmp_path / name))
    assert (verdict.valid, verdict.tallies["poll"].ok) == (True, 1)
