"""Each interface and its peer, as shell commands. `programs.py` has the Python programs."""

from collections.abc import Iterator
from typing import NamedTuple

KCAT = "kcat -b $TIDINGS_BROKER"
READ = f"{KCAT} -C -e -q -t orders"
RUN = "python $PROGRAMS"
SUM = "select {0}city, sum({0}total) from {1} group by 1"

ROUND_TRIP_MS = 50
"""The delay of the responses at the address `$FAR`. Its bandwidth has no limit."""

PREPARATIONS = {
    "scratch": "rm -rf scratch*; tidings topics delete scratch --yes"
    "; tidings topics create scratch",
    "orders": r"tidings produce orders -K '\t' $OPTIONS < keyed.txt"
    " && tidings consume orders --json > records.jsonl",
    "log": f"{RUN} append_many log && {RUN} insert_many log.db",
    "schemas": f"{RUN} register"
    " && tidings produce avro --schema avro-value < sample.jsonl"
    " && tidings produce protobuf --schema protobuf-value < sample.jsonl",
    "sample": "tidings produce sample --partition 0 < sample.jsonl",
}
"""What a row may need. Before each run that names `scratch`, that topic and its files are reset."""


class Row(NamedTuple):
    """An interface, and what to compare it with."""

    name: str
    command: str
    peer: str
    peer_command: str
    needs: str = ""
    prints_records: bool = False
    """Whether both sides must print the same number of lines."""
    with_broker: bool = False


def rows_of(*, is_complete: bool) -> Iterator[Row]:
    """Yield the rows. Unless the table `is_complete`, only those for which the shape matters."""
    yield from _main_rows()
    if is_complete:
        yield from _other_commands()
        yield from _schema_rows()
        yield from _services()


def _reading(name: str, options: str, peer: str, peer_command: str) -> Row:
    command = f"tidings consume orders {options}"
    return Row(name, command, peer, peer_command, "orders", prints_records=True)


def _main_rows() -> Iterator[Row]:
    keyed = r"scratch -K '\t' $OPTIONS < keyed.txt"
    yield Row("`produce -K`", f"tidings produce {keyed}", "kcat", f"{KCAT} -P -t {keyed}")
    yield _reading("`consume`", "", "kcat", READ)
    yield _reading("`consume --json`", "--json", "kcat", f"{READ} -J")
    search = rf"{READ} -f '%k %s\n' | grep -i c4711"
    yield _reading("`consume --grep`", "--grep c4711", "kcat and grep", search)
    query, on_file = SUM.format("value.", "orders"), SUM.format("", "'orders.jsonl'")
    peer = "DuckDB on the file"
    yield Row("`sql`", f'tidings sql "{query}"', peer, f'{RUN} query "{on_file}"', "orders")


def _other_commands() -> Iterator[Row]:
    send = f"{KCAT} -P -t scratch"
    plain = "< orders.jsonl"
    yield Row("`produce`", f"tidings produce scratch {plain}", "kcat", f"{send} {plain}")
    command = "cat orders.jsonl | tidings produce scratch"
    yield Row("`produce`, a pipe", command, "kcat", f"cat orders.jsonl | {send}")
    for name, rest in (("`produce`", plain), ("`produce -K`", r"-K '\t' < keyed.txt")):
        commands = f"tidings produce -b $FAR scratch {rest}", f"kcat -b $FAR -P -t scratch {rest}"
        yield Row(f"{name}, {ROUND_TRIP_MS} ms away", commands[0], "kcat", commands[1])
    yield Row("`produce`, one line", "echo a | tidings produce scratch", "kcat", f"echo a | {send}")
    command = "tidings produce scratch --json < records.jsonl"
    peer_command = rf"""jq -r '.key + "\t" + .value' records.jsonl | {send} -K '\t'"""
    yield Row("`produce --json`", command, "jq and kcat", peer_command, "orders")
    for name, file in (("CSV", "orders.csv"), ("Parquet", "orders.parquet")):
        command, peer_command = f"tidings produce scratch --file {file}", f"{RUN} to_json {file}"
        yield Row(f"`produce`, {name}", command, "DuckDB and kcat", f"{peer_command} | {send}")
    template = r"'%p %o %k %s\n'"
    yield _reading("`consume --format`", f"--format {template}", "kcat", f"{READ} -f {template}")
    selection = f"{READ} | jq -c 'select(.total < 100)'"
    yield _reading("`consume --where`", "--where 'value.total < 100'", "kcat and jq", selection)
    command = "tidings export orders --to scratch.parquet"
    copy = f'''{RUN} query "copy (from 'orders.jsonl') to 'scratch.parquet' (compression zstd)"'''
    yield Row("`export`", command, "DuckDB on the file", copy, "orders")
    for ours, theirs, needs in (
        ("append_many scratch", "insert_many scratch.db", ""),
        ("append scratch", "insert scratch.db", ""),
        ("read log", "select log.db", "log"),
    ):
        name = f"the library's `{ours.split()[0]}`"
        yield Row(name, f"{RUN} {ours}", "`sqlite3`, synced", f"{RUN} {theirs}", needs)
    command = "tidings copy --from log --to scratch --keep-source"
    yield Row("`copy`", command, "floor: `cp` and `sync`", "cp -r log scratch; sync -f .", "log")
    checksums = "find log -type f -exec cksum {} +"
    yield Row("`verify`", "tidings verify log", "floor: `cksum`", checksums, "log")
    peer = "librdkafka's mock cluster"
    yield Row("the fixture's reset", f"{RUN} resets", peer, f"{RUN} mock_clusters")


def _schema_rows() -> Iterator[Row]:
    for name in ("Avro", "Protobuf"):
        topic, peer = name.lower(), "confluent-kafka"
        command = f"tidings produce scratch --schema {topic}-value < sample.jsonl"
        yield Row(
            f"`produce`, {name}", command, peer, f"{RUN} serialize {topic} scratch", "schemas"
        )
        command, peer_command = f"tidings consume {topic} --decode", f"{RUN} deserialize {topic}"
        yield Row(f"`consume`, {name}", command, peer, peer_command, "schemas", prints_records=True)


def _services() -> Iterator[Row]:
    send = f"{KCAT} -P -t scratch"
    parsed = f"{KCAT} -C -e -q -t sample -p 0 -J"
    for name, program, peer, peer_command, needs in (
        ("REST proxy, produce", "post scratch", "floor: kcat", f"{send} < sample.jsonl", ""),
        ("REST proxy, read", "get sample", "floor: `kcat -J`", parsed, "sample"),
        ("registry", "look_up", "floor: as many 404s", f"{RUN} look_up none", "schemas"),
        ("console, search", "search orders", "kcat and grep", f"{READ} | grep -i c4711", "orders"),
        (
            "console, upload",
            "upload scratch",
            "DuckDB and kcat",
            f"{RUN} to_json sample.csv | {send}",
            "",
        ),
    ):
        yield Row(name, f"{RUN} {program}", peer, peer_command, needs, with_broker=True)
