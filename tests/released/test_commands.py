"""Commands documented in earlier releases still give the same results."""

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
    tidings("produce orders --constant-key k --header source=web --compression zstd", stdin=lines)


@pytest.mark.parametrize(
    ("options", "content", "records"),
    [
        ("", b"MSH|1\rPID|2\nMSH|3\r\n", unkeyed(b"MSH|1\rPID|2", b"MSH|3")),
        ("", b"a\rb\r", unkeyed(b"a", b"b")),
        ("--constant-key id", b'{"id": 1}\n', [(b"id", b'{"id": 1}')]),
        ("--format jsonl --key-field id", b'{"id": 1}\n', [(b"1", b'{"id": 1}')]),
        ("--format whole --constant-key cat", b"a\n\nb", [(b"cat", b"a\n\nb")]),
        (
            r"--file a.txt --key-separator '\t'",
            "k\t1\r\n\r\nl\t2\r\n".encode("utf-16"),
            [(b"k", b"1"), (b"l", b"2")],
        ),
        ("--file a.txt --encoding windows-1252", b"K\xf6ln\n", unkeyed("Köln".encode())),
        ("--file a.csv --format lines", b"1,apples\n2,pears\n", unkeyed(b"1,apples", b"2,pears")),
        ("--file a.csv --format lines -k shop", b"1;K\xf6ln\n", [(b"shop", b"1;K\xf6ln")]),
        ("--file a.csv", b"id,fruit\n1,apples\n", unkeyed(b'{"id":1,"fruit":"apples"}')),
        (
            "--file a.csv --key-field id",
            b"id;sum\n007;1,5\n",
            [(b"007", b'{"id":"007","sum":1.5}')],
        ),
        ("--file a.csv --format lines", b"id,n\n1,2\n", unkeyed(b"id,n", b"1,2")),
        ("--file a.csv --columns id,n --type n=string", b"1,2\n", unkeyed(b'{"id":1,"n":"2"}')),
        ("--file a.jsonl --constant-key shop-7", b'{"id": 1}\n', [(b"shop-7", b'{"id": 1}')]),
        (
            "--file a.jsonl --key-field who.id",
            b'{"who": {"id": 1}}\n',
            [(b"1", b'{"who": {"id": 1}}')],
        ),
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

    tidings("topics delete news --yes")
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
        tidings(f"groups reset {group} --from-file offsets.csv --create --yes")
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


@pytest.mark.parametrize(
    ("options", "content", "documents"),
    [
        (
            "",
            "zip,total,ok,day,none,big\n01067,7.50,true,2026-01-31,,1234567890123456\n",
            [["01067", 7.5, True, "2026-01-31", None, "1234567890123456"]],
        ),
        (
            "--encoding windows-1252 --skip-footer 1",
            "Umsatz\n\nname;preis\nJosé;1.234,50\nAda;3,20\nSumme;1.237,70\n",
            [["José", 1234.5], ["Ada", 3.2]],
        ),
        (
            "--columns id,n --type id=string --delimiter | --decimal , --skip-lines 1",
            "x\n1|1.234\n",
            [["1", 1234]],
        ),
        (
            "--constant-key id --no-quoting --keep-empty-rows",
            'id,s\n1,"x"\n,\n',
            [[1, '"x"'], [None, None]],
        ),
    ],
)
def test_produce_converts_csv_cells(tidings, fresh_kafka, options, content, documents):
    Path("a.csv").write_text(content, "cp1252")
    tidings(f"produce news --file a.csv {options}")
    rows = [json.loads(value) for _, value in stored_records(fresh_kafka, "news")]
    assert [list(row.values()) for row in rows] == documents


@pytest.mark.parametrize(
    ("options", "content", "advice"),
    [
        ("a.csv", "id,n\n1,2\n3,4\nTotal,6\n", "--skip-footer"),
        ("a.csv --key-field country", "country,2023,2024\nNorway,5.5,5.6\n", "--skip-lines"),
        ("a.jsonl", '{"id": 1}\nnope\n', "line 2"),
    ],
)
def test_produce_sends_nothing_of_a_doubtful_file(tidings, fresh_kafka, options, content, advice):
    Path(options.split()[0]).write_text(content)
    assert advice in tidings(f"produce news --file {options}", status=1).stderr
    assert fresh_kafka.records("news") == []


def test_produce_reads_records_of_kcat_and_parquet_of_sql(tidings, fresh_kafka):
    line = {"topic": "x", "partition": 0, "offset": 1, "tstype": "create", "ts": 1_700_000_000_000}
    line |= {"broker": 1, "key": None, "payload": '{"id": 1}'}
    tidings("produce news --json", stdin=json.dumps(line))
    assert fresh_kafka.records("news")[0].timestamp_ms == line["ts"]
    tidings("sql \"select value.id, date '2026-01-31' as day from news\" --to rows.parquet")
    tidings("produce rows --file rows.parquet --key-field id")
    ((key, value),) = stored_records(fresh_kafka, "rows")
    assert (key, json.loads(value)) == (b"1", {"id": 1, "day": "2026-01-31"})


def test_spellings_of_other_tools_keep_their_meaning(tidings, fresh_kafka):
    tidings(
        "produce -t news --key-field id -H h=1 -z lz4 -p 0 --retry-timeout 1m",
        stdin='{"id": 1}\n{"id": 2}\n',
    )
    last = fresh_kafka.records("news")[-1]
    assert (last.key, last.headers) == (b"2", (("h", b"1"),))
    assert tidings("consume --topic news --from-beginning --max-messages 1").stdout == '{"id": 1}\n'
    assert json.loads(tidings("consume -C -t news -p 0 -o 1 -c 1 -e -J").stdout)["offset"] == 1
    tidings("groups reset --group g --topic news --to-latest --execute --create")
    assert fresh_kafka.committed("g", "news") == {0: 2}


@pytest.mark.usefixtures("orders")
def test_conditions_keep_their_sql_operators(tidings):
    selections = {
        "value.total between 100 and 200 and value.status like 'p%'": [1],
        "time > now() - interval 2 hours and value.id = 2": [2],
        "value.status is null or not (value.total > value.id and value.status not ilike 'OPEN')": [
            *(2, 3)
        ],
    }
    for condition, ids in selections.items():
        lines = tidings(f'consume orders --where "{condition}"').stdout.splitlines()
        assert [json.loads(line)["id"] for line in lines] == ids, condition


@pytest.mark.usefixtures("orders")
@pytest.mark.parametrize(
    ("line", "status"),
    [
        ("consume orders --where 'value.status = null'", 2),
        ("consume missing", 1),
        ("topics purge orders --before latest", 1),
        ("groups reset readers --topic orders --to 1700000000 --yes", 1),
        ("serve --memory --partitions many", 2),
    ],
)
def test_refused_command_keeps_its_status_and_changes_nothing(tidings, fresh_kafka, line, status):
    tidings(line, status=status)
    assert json.loads(tidings("topics list --json").stdout) == [
        {"topic": "orders", "partitions": 1}
    ]
    assert len(fresh_kafka.records("orders")) == len(ORDERS)
