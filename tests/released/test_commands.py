"""Commands documented in releases 3045ee27 and c6c2f1be still give the same results."""

import csv
import io
import json
import signal
import subprocess
import sys
from pathlib import Path

import pyarrow.parquet
import pytest

pytestmark = pytest.mark.real

ORDERS = [
    {"id": 1, "status": "paid", "total": 150, "note": "red apple", "who": {"city": "Köln"}},
    {"id": 2, "status": "open", "total": 20.5, "note": "apple, not red", "who": {"city": "Oslo"}},
    {"id": 3, "total": 101, "note": "=1+1", "who": {"city": "New York"}, "a.b": 5},
]


def stored_records(kafka, topic):
    return [(record.key, record.value) for record in kafka.records(topic)]


def unkeyed(*values):
    return [(None, value) for value in values]


@pytest.fixture
def orders(tidings):
    lines = "".join(json.dumps(order, ensure_ascii=False) + "\n" for order in ORDERS)
    tidings("produce orders --key k --header source=web --compression zstd", stdin=lines)


@pytest.mark.parametrize(
    ("options", "content", "records"),
    [
        ("", b"MSH|1\rPID|2\nMSH|3\r\n", unkeyed(b"MSH|1\rPID|2", b"MSH|3")),
        ("", b"a\rb\r", unkeyed(b"a", b"b")),
        ("--key id", b'{"id": 1}\n', [(b"id", b'{"id": 1}')]),
        ("--format jsonl --key id", b'{"id": 1}\n', [(b"1", b'{"id": 1}')]),
        ("--format whole --key cat", b"a\n\nb", [(b"cat", b"a\n\nb")]),
        (
            r"--file a.txt --key-separator '\t'",
            "k\t1\r\n\r\nl\t2\r\n".encode("utf-16"),
            [(b"k", b"1"), (b"l", b"2")],
        ),
        ("--file a.txt --encoding windows-1252", b"K\xf6ln\n", unkeyed("Köln".encode())),
        ("--file a.csv", b"1,apples\n2,pears\n", unkeyed(b"1,apples", b"2,pears")),
        ("--file a.csv --key shop", b"1;K\xf6ln\n", [(b"shop", b"1;K\xf6ln")]),
        ("--file a.csv", b"id,fruit\n1,apples\n", unkeyed(b'{"id":1,"fruit":"apples"}')),
        ("--file a.csv --key id", b"id;sum\n007;1,5\n", [(b"007", b'{"id":"007","sum":1.5}')]),
        ("--file a.csv --format lines", b"id,n\n1,2\n", unkeyed(b"id,n", b"1,2")),
        ("--file a.csv --columns id,n --type n=string", b"1,2\n", unkeyed(b'{"id":1,"n":"2"}')),
        ("--file a.jsonl --key shop-7", b'{"id": 1}\n', [(b"shop-7", b'{"id": 1}')]),
        ("--file a.jsonl --key who.id", b'{"who": {"id": 1}}\n', [(b"1", b'{"who": {"id": 1}}')]),
        ("--file a.json", b'[{"id": 1},\n {"id": 2}]', unkeyed(b'{"id":1}', b'{"id":2}')),
        ("--json", b'{"key": "k", "value": null}\n', [(b"k", None)]),
    ],
)
def test_produce_parses_each_input_format(tidings, fresh_kafka, options, content, records):
    if options.startswith("--file"):
        Path(options.split()[1]).write_bytes(content)
    tidings(f"produce news {options}", stdin=content)
    assert stored_records(fresh_kafka, "news") == records


def test_produce_and_consume_with_schema(tidings, fresh_kafka):
    schema = {"type": "record", "name": "User", "fields": [{"name": "id", "type": "long"}]}
    Path("user.avsc").write_text(json.dumps(schema))
    tidings(f"schemas register user user.avsc --schema-registry {fresh_kafka.schema_registry_url}")
    tidings("produce users --schema user@1", stdin='{"id": 7}\n')
    assert stored_records(fresh_kafka, "users") == unkeyed(b"\0\0\0\0\1\x0e")
    assert json.loads(tidings("consume users --decode").stdout) == {"id": 7}


@pytest.mark.usefixtures("orders")
def test_json_output_can_be_piped_to_produce(tidings, fresh_kafka):
    fresh_kafka.append("orders", [b"\xff"])
    lines = tidings("consume orders --json").stdout
    assert json.loads(lines.splitlines()[-1])["value"] == {"base64": "/w=="}
    tidings("produce copy --json --any-partition", stdin=lines)
    original, copy = (
        [(r.key, r.value, r.headers, r.timestamp_ms) for r in fresh_kafka.records(topic)]
        for topic in ("orders", "copy")
    )
    assert copy == original
    assert (copy[0][0], copy[0][2]) == (b"k", (("source", b"web"),))


@pytest.mark.usefixtures("orders")
def test_consume_filters_by_grep_range_key_and_where(tidings):
    selections = {
        "--grep KÖLN": [1],
        "--grep 'red apple'": [1, 2],
        "--grep '\"red apple\"'": [1],
        "--from -2h --count 2": [1, 2],
        "--last 2": [2, 3],
        "--key l --key k --from 2 --partition 0 --uncommitted": [3],
        "--where 'value.total > 100 and headers.source = web'": [1, 3],
        "--where 'value.who.city ~ york'": [3],
        "--where 'value.who.city = \"New York\"'": [3],
        "--where 'value.\"a.b\" >= 5'": [3],
        "--where 'offset <= 1 and partition = 0 and key = k and timestamp > 5'": [1, 2],
        "--where 'value.status != paid'": [2],
        "--where 'value.id < 3' --where 'value.status = open'": [2],
        "--where \"value.status in ('paid') or value.status is null\"": [1, 3],
    }
    for options, ids in selections.items():
        lines = tidings(f"consume orders {options}").stdout.splitlines()
        assert [json.loads(line)["id"] for line in lines] == ids, options


def test_consume_supports_keys_and_format_options(tidings):
    tidings("produce news --key-separator :", stdin="k:1\nl:2\n")
    assert tidings("consume news --keys").stdout == "k\t1\nl\t2\n"
    assert tidings(r"consume news --from 1 --format '%t/%p@%o %k=%s\n'").stdout == "news/0@1 l=2\n"


def test_consume_follow_exits_on_ctrl_c(tidings):
    tidings("produce news", stdin="1\n")
    with subprocess.Popen(
        [sys.executable, "-m", "tidings", "consume", "news", "-f"],
        stdout=subprocess.PIPE,
        preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),  # noqa: PLW1509
    ) as consumer:
        try:
            assert consumer.stdout.readline() == b"1\n"
        finally:
            consumer.send_signal(signal.SIGINT)
    assert consumer.returncode == 130


@pytest.mark.usefixtures("orders")
def test_export_writes_offset_range_to_parquet(tidings):
    tidings("export orders --to orders.parquet --from 1 --until 3 --partition 0 --overwrite")
    values = pyarrow.parquet.read_table("orders.parquet")["value"].to_pylist()
    assert [value["id"] for value in values] == [2, 3]


@pytest.mark.usefixtures("orders")
def test_sql_filters_joins_and_formats_results(tidings):
    query = "select value.id, value.who.city from orders where time > now() - interval 1 hour"
    first = tidings(f"sql '{query} order by 1 limit 1' --json").stdout
    assert json.loads(first) == {"id": 1, "city": "Köln"}

    Path("names.csv").write_text("id,name\n1,Ada\n")
    join = "select n.name, o.value.total from orders o join 'names.csv' n on n.id = o.value.id"
    tidings(f'sql "{join}" --to out.csv --overwrite')
    header, (name, total) = csv.reader(io.StringIO(Path("out.csv").read_text()))
    assert (header, name, float(total)) == (["name", "total"], "Ada", 150)

    formula = "sql 'select value.note from orders where value.id = 3' --format csv"
    for option, cell in {"": "'=1+1", "--exact-csv": "=1+1"}.items():
        rows = csv.reader(io.StringIO(tidings(f"{formula} {option}").stdout))
        assert list(rows) == [["note"], [cell]]


def test_topics_are_created_altered_purged_and_deleted(tidings, fresh_kafka):
    configs = "--config retention.ms=7d --config max.message.bytes=5000"
    tidings(f"topics create news --partitions 1 --replicas 1 {configs}")
    tidings("topics create news --if-not-exists")
    tidings("topics alter news --config retention.ms=1d --default max.message.bytes --partitions 2")
    description = json.loads(tidings("topics describe news --json").stdout)
    assert (description["configs"], len(description["partitions"])) == (
        {"retention.ms": "86400000"},
        2,
    )

    fresh_kafka.append("news", [b"1"])
    tidings("topics purge news --before latest --yes")
    assert fresh_kafka.records("news") == []

    tidings("topics delete news")  # no confirmation prompt without a terminal
    tidings("topics delete news --if-exists")
    assert "UNKNOWN_TOPIC_OR_PARTITION" in tidings("topics delete news", status=1).stderr


def test_group_offsets_are_reset_exported_imported_and_deleted(tidings, fresh_kafka):
    tidings("produce news", stdin="".join(f"{number}\n" for number in range(10)))
    assert tidings("consume news --group readers --count 2").stdout == "0\n1\n"
    assert fresh_kafka.committed("readers", "news") == {0: 2}

    tidings("groups reset readers --topic news --partition 0 --to +3 --yes")
    tidings("groups reset readers --all-topics --to latest --dry-run")
    exported = tidings("groups reset readers --topic news --to 99 --export").stdout
    assert exported.splitlines() == ["news,0,10"]
    assert fresh_kafka.committed("readers", "news") == {0: 5}

    Path("offsets.csv").write_text(exported)
    for group in ("readers", "readers2"):
        tidings(f"groups reset {group} --from-file offsets.csv --yes")
        assert fresh_kafka.committed(group, "news") == {0: 10}
    tidings("groups delete readers")
    assert fresh_kafka.committed("readers", "news") == {}


def test_challenge_accepts_maelstrom_options_and_saves_run(tidings):
    tidings(
        "challenge -w kafka --design journal --nodes a,b --concurrency 2n --rate 20 --time-limit 1 "
        "--recovery-time 2 --key-count 3 --availability 0.1 --test-count 1 --seed 7 --no-ssh "
        "--username u --topology grid --store run"
    )
    files = {"report.html", "history.jsonl", "results.json", "messages.jsonl.gz", "node-logs"}
    assert files <= {file.name for file in Path("run").iterdir()}
    tidings("check run --ww-deps")
