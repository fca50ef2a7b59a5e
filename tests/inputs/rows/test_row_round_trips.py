"""Files written by other libraries load with unchanged values, for any read chunk size."""

import csv
import io
import json
import tracemalloc
from datetime import datetime
from decimal import Decimal
from random import Random

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tests.support.row_oracle import random_value
from tidings.errors import InvalidRequest
from tidings.inputs import lines
from tidings.inputs.rows import json_rows
from tidings.inputs.rows.formats import open_rows
from tidings.inputs.rows.model import RowFile, RowOptions

COLUMNS = {
    "text": ["a", " b ", "x\r\ny", "x\ny\r", 'say "hi"', '"', "a,b;c\td", "🙂", "\0", "%s", ""],
    "100%": ["0", "-7", "1.10", "123456789012345", "0.000000000000000000001", ""],
    "zip": ["01067", "10115", ""],
    "paid": ["true", "FALSE", ""],
    "late": ["1", "2", "3", "4", "5", "6", "7", "8", "9", "1\x002"],
}


def open_file(data: bytes, row_format: str = "csv", **options: object) -> RowFile:
    return open_rows(io.BytesIO(data), row_format, RowOptions(**options))


def values(file: RowFile) -> list:
    return [json.loads(row.document, parse_float=Decimal) for row in file.rows()]


@pytest.mark.parametrize("seed", range(20))
def test_csv_cells_round_trip(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = Random(seed)
    monkeypatch.setattr(lines, "WHOLE_LINES_BYTES", rng.choice([1, 7, 100, 10_000]))
    rows = [[rng.choice(cells) for cells in COLUMNS.values()] for _ in range(100)]
    rows.insert(50, [""] * len(COLUMNS))
    assert any(row[-1] == "1\x002" for row in rows)
    text = io.StringIO(newline="")
    quoting = rng.choice([csv.QUOTE_MINIMAL, csv.QUOTE_ALL])
    writer = csv.writer(text, delimiter=rng.choice(",\t|"), quoting=quoting)
    starts = []
    for row in [list(COLUMNS), *rows]:
        starts.append(1 + len(text.getvalue().encode().splitlines()))
        writer.writerow(row)
    file = open_file(text.getvalue().encode(), keeps_empty_rows=True)
    parsers = [str, Decimal, str, lambda cell: cell == "true", str]
    assert values(file) == [
        {n: parse(c) if c else None for n, parse, c in zip(COLUMNS, parsers, row, strict=True)}
        for row in rows
    ]
    assert [row.number for row in file.rows()] == starts[1:]


@pytest.mark.parametrize("data", [b"a,b\n1,2\n,\n\n3,4\n , \n", b'a\n1\n\n3\n""\n'])
def test_skipped_rows_of_empty_cells_are_reported(data: bytes) -> None:
    file = open_file(data)
    assert [row["a"] for row in values(file)] == [1, 3]
    assert "skipped: 2, the first on line 3. Use --keep-empty-rows" in file.notes[0]
    assert [row["a"] for row in values(open_file(data, keeps_empty_rows=True))] == [
        1,
        None,
        3,
        None,
    ]


@pytest.mark.parametrize("titles", [['"Giliap"', '"Weird" Tales'], ['"Open', "Plain"]])
@pytest.mark.parametrize("plain_rows", [0, 300])
def test_tsv_with_stray_quotes_is_read_without_quoting(titles: list, plain_rows: int) -> None:
    titles = ["Plain, simple"] * plain_rows + titles
    file = open_file("".join(["id\ttitle\n", *(f"1\t{title}\n" for title in titles)]).encode())
    assert [row["title"] for row in values(file)] == titles
    assert "so they are kept" in file.notes[0]


@pytest.mark.parametrize("marker", ["NA", "null", "NULL", " n/a", "#N/A", "NaN", "None", "\\N"])
@pytest.mark.parametrize(("delimiter", "number"), [(",", "52.5"), (";", "52,5")])
def test_marker_is_null_only_in_a_declared_number(marker: str, delimiter: str, number: str) -> None:
    data = f"country|latitude\nNA|{marker}\nDE|{number}\nGH|8\n".replace("|", delimiter).encode()
    assert values(open_file(data, types={"latitude": "number"})) == [
        {"country": "NA", "latitude": None},
        {"country": "DE", "latitude": Decimal("52.5")},
        {"country": "GH", "latitude": 8},
    ]
    inferred = open_file(data)
    assert [row["latitude"] for row in values(inferred)] == [marker, number, "8"]
    assert "add --type latitude=number." in inferred.notes[0]


@pytest.mark.parametrize("other", ["NA", "007"])
def test_declared_number_with_an_ambiguous_decimal_mark_is_refused(other: str) -> None:
    data = f"city;area\nBonn;1,234\nUlm;{other}\n".encode()
    with pytest.raises(InvalidRequest, match="'area' is ambiguous"):
        open_file(data, types={"area": "number"})
    assert [row["area"] for row in values(open_file(data))] == ["1,234", other]


def test_tsv_with_ambiguous_quoting_suggests_no_quoting_option() -> None:
    data = b'id\ttitle\n1\t"Giliap"\n'
    assert values(open_file(data)) == [{"id": 1, "title": "Giliap"}]
    assert "--no-quoting" in open_file(data).notes[0]
    assert values(open_file(data, is_quoted=False)) == [{"id": 1, "title": '"Giliap"'}]


@pytest.mark.parametrize("seed", range(20))
def test_json_documents_round_trip(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    rng = Random(seed)
    monkeypatch.setattr(json_rows, "CHUNK_BYTES", rng.choice([1, 7, 100]))
    candidates = [random_value(rng, rng.randrange(2)) for _ in range(40)] + ["🙂" * 30, -1.5e-70]
    # Drop infinities and lone surrogates, which JSON files cannot hold.
    rows = [v for v in candidates if not any(w in json.dumps(v) for w in ("Infinity", "ud800"))]
    text = json.dumps(rows, indent=rng.choice([None, 0, 2]), ensure_ascii=rng.random() < 0.5)
    text = text.replace("\n", rng.choice(["\n", "\r\n", "\r"]))
    assert [json.loads(row.document) for row in open_file(text.encode(), "json").rows()] == rows
    with pytest.raises(InvalidRequest, match=f"line {len(text.encode().splitlines())}: "):
        values(open_file(text.encode()[:-1] + b", nul]", "json"))


def test_json_array_is_streamed() -> None:
    data = ('[{"note": "🙂"}' + ',{"note": "%s"}' % ("x" * 10_000) * 2000 + "]").encode()
    tracemalloc.start()
    try:
        assert sum(1 for _ in open_file(data, "json").rows()) == 2001
        assert tracemalloc.get_traced_memory()[1] < len(data) / 5
    finally:
        tracemalloc.stop()


def test_oversized_json_document_is_rejected(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(json_rows, "DOCUMENT_BYTES_MAX", 1000)
    monkeypatch.setattr(json_rows, "CHUNK_BYTES", 100)
    with pytest.raises(InvalidRequest, match="line 2: the document is too large"):
        values(open_file(b'[1,\n"%b"]' % (b"x" * 2000), "json"))


@pytest.mark.parametrize("store_schema", [False, True])
def test_int96_timestamps_keep_their_year_and_nanoseconds(*, store_schema: bool) -> None:
    times = [datetime.fromisoformat(day) for day in ("9999-12-31", "0001-01-01", "1969-12-31")]
    columns = {
        "id": [1, 2, 3],
        "valid_to": pa.array(times, pa.timestamp("us")),
        "nested": pa.array([{"at": [time, None]} for time in times]),
        "precise": pa.array([1, -1, None], pa.timestamp("ns")),
    }
    file = io.BytesIO()
    options = {"use_deprecated_int96_timestamps": True, "store_schema": store_schema}
    pq.write_table(pa.table(columns), file, **options)
    precise = ["1970-01-01T00:00:00.000000001", "1969-12-31T23:59:59.999999999", None]
    assert values(open_file(file.getvalue(), "parquet")) == [
        {"id": number, "valid_to": text, "nested": {"at": [text, None]}, "precise": precise_text}
        for number, text, precise_text in zip(
            [1, 2, 3], map(datetime.isoformat, times), precise, strict=True
        )
    ]
