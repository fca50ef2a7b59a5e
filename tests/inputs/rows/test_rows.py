"""Loading of CSV, JSON and Parquet files as spreadsheets and export tools write them."""

import io
import json
from datetime import date
from decimal import Decimal

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from tidings.errors import InvalidRequest
from tidings.inputs.lines import LINE_BYTES_MAX, read_lines
from tidings.inputs.rows.formats import detect_format, open_rows
from tidings.inputs.rows.model import RowOptions, field_of

CLEAN_CSV = """\
id,zip,name,total,paid,account
1,01067,Jörg,1234.5,true,12345678901234567890
2,10115,"Brown, ""Bob""
Jr.",-7.25,false,2
3,80331,,,TRUE,3
"""
EXPECTED = r"""
{"id":1,"zip":"01067","name":"Jörg","total":1234.5,"paid":true,"account":"12345678901234567890"}
{"id":2,"zip":"10115","name":"Brown, \"Bob\"\nJr.","total":-7.25,"paid":false,"account":"2"}
{"id":3,"zip":"80331","name":null,"total":null,"paid":true,"account":"3"}
""".strip().splitlines()


def with_delimiter(delimiter: str) -> str:
    return CLEAN_CSV.replace(",", delimiter).replace(f"Brown{delimiter}", "Brown,")


GERMAN_CSV = with_delimiter(";").replace("1234.5", "1.234,5").replace("7.25", "7,25")


def open_file(data, row_format="csv", **options):
    data = data.encode() if isinstance(data, str) else data
    return open_rows(io.BytesIO(data), row_format, RowOptions(**options))


def documents(data, row_format="csv", **options) -> list[str]:
    return [row.document.decode() for row in open_file(data, row_format, **options).rows()]


VARIANTS = {
    "clean": CLEAN_CSV,
    "crlf": CLEAN_CSV.replace("\n", "\r\n"),
    "cr": CLEAN_CSV.replace("\n", "\r"),
    "bom": CLEAN_CSV.encode("utf-8-sig"),
    "utf-16 with tabs": with_delimiter("\t").encode("utf-16"),
    "semicolons": with_delimiter(";"),
    "pipes": with_delimiter("|"),
    "spaces": with_delimiter(", "),
    "decimal commas": GERMAN_CSV,
    "thousands": CLEAN_CSV.replace("1234.5", '"1,234.5"'),
    "sep line": "sep=;\n" + GERMAN_CSV,
    "title": "Orders in May\n\n" + CLEAN_CSV,
    "padded title": "Orders, May;;;;;\nExported;2026-06-01;;;;\n" + GERMAN_CSV,
    "empty rows": CLEAN_CSV + ",,,,,\n  \n",
    "no final newline": CLEAN_CSV.rstrip(),
}


@pytest.mark.parametrize("name", VARIANTS)
def test_csv_dialects_yield_identical_records(name: str) -> None:
    line_end = {"crlf": r"\r\n", "cr": r"\r"}.get(name, r"\n")
    assert documents(VARIANTS[name]) == [row.replace(r"\n", line_end) for row in EXPECTED]


PROBLEMS = [
    (CLEAN_CSV.encode("cp1252"), "line 2 is not UTF-8", {"encoding": "cp1252"}),
    (CLEAN_CSV.encode("utf-16-le"), "--encoding utf-16-le", {"encoding": "utf-16-le"}),
    (CLEAN_CSV + "Total,,,1227.25,,\n", "line 6 looks like a row of totals", {"skip_footer": 1}),
    (CLEAN_CSV + "(3 rows)\n", "line 6 has the wrong number of cells", {"skip_footer": 1}),
    (
        CLEAN_CSV.partition("\n")[2],
        "line 1 does not look like a header",
        {"columns": CLEAN_CSV.partition("\n")[0].split(",")},
    ),
    ("Order,Place,Customer,Sum,State,Bank\n" + CLEAN_CSV, "line 2 looks like a", {"skip_lines": 1}),
]


@pytest.mark.parametrize(("data", "message", "options"), PROBLEMS, ids=[p[1] for p in PROBLEMS])
def test_csv_problem_is_reported_and_fixed_by_option(data, message, options) -> None:
    with pytest.raises(InvalidRequest, match=message):
        documents(data)
    assert documents(data, **options) == EXPECTED


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (",,\n", "no header"),
        ('a,b\nx,"open\ny,z\n', "line 2 has invalid quoting"),
        ("a,b\nx,y,z\nx,y\nx,y\n", "line 2 has the wrong number of cells"),
        ("name\nSmith, John\nDoe, Jane\n", "line 2 has the wrong number of cells"),
        ("sku,price\n,$\na,1\nb,2\n", "line 2 looks like a second header or a row of units"),
        ("People,\nname,city\nAnn,Bonn\n", "column 2 has no name on line 1"),
        ("a,a\nx,y\n", "two columns are named 'a'"),
        ("a,b\nx,y\na,b\n", "line 3 repeats the header"),
        ("a,b;c\nx,y;z\n", "--delimiter"),
        ("a;b\nx;1.234\ny;5\n", "column 'b' is ambiguous: line 2 has '1.234'"),
        ('a,b\nx,"1,234"\n', "column 'b' is ambiguous"),
    ],
)
def test_ambiguous_or_broken_csv_is_rejected(data: str, message: str) -> None:
    with pytest.raises(InvalidRequest, match=message):
        documents(data)


@pytest.mark.parametrize(
    ("cells", "options", "values"),
    [
        (["1.234", "5"], {"decimal": ","}, [1234, 5]),
        (["1.234", "5"], {"decimal": "."}, [1.234, 5]),
        (["1.234", "0.5"], {}, [1.234, 0.5]),
        (["1\u00a0234,5", "\u22122"], {}, [1234.5, -2]),
        (["1e-05", ".5"], {}, [1e-05, 0.5]),
        (["12e345", "7"], {}, ["12e345", "7"]),
        (["+4917612345", "7"], {}, ["+4917612345", "7"]),
        (["192.168.100.200", "10.100.100.100"], {}, ["192.168.100.200", "10.100.100.100"]),
        (["7", "8"], {"types": {"b": "string"}}, ["7", "8"]),
        (["007", "+8"], {"types": {"b": "number"}}, [7, 8]),
    ],
)
def test_column_type_is_inferred_from_all_cells(cells, options, values) -> None:
    data = "a;b\n" + "".join(f"x;{cell}\n" for cell in cells)
    assert [json.loads(row)["b"] for row in documents(data, **options)] == values


def test_late_string_cell_makes_column_string_and_adds_note() -> None:
    file = open_file("a,b\n" + "x,1\n" * 1000 + "x,n/a\n")
    assert next(file.rows()).document == b'{"a":"x","b":"1"}'
    advice = "For numbers and nulls, add --type b=number."
    assert file.notes == [
        f"Column 'b' is sent as strings, because line 1002 has 'n/a'. {advice}",
        "Columns: a (string), b (string)",
    ]


def test_id_rounded_by_spreadsheet_is_reported() -> None:
    assert "a spreadsheet has rounded it" in open_file("a,id\nx,1.23457E+18\n").notes[0]


@pytest.mark.parametrize("row_format", ["csv", "json", "jsonl"])
@pytest.mark.parametrize("data", [b"", b"\r\n \n", "".encode("utf-8-sig"), "\n".encode("utf-16")])
def test_empty_file_has_no_rows(data, row_format) -> None:
    assert documents(data, row_format) == []


def test_blank_lines_of_one_named_column_can_be_kept() -> None:
    assert documents("\n\n", columns=["a"], keeps_empty_rows=True) == ['{"a":null}'] * 2


def test_unnamed_index_column_is_kept() -> None:
    assert documents(",a\n0,x\n1,y\n") == ['{"column1":0,"a":"x"}', '{"column1":1,"a":"y"}']


ROWS = ['{"id":123456789012345678901234567890,"total":1.10}', '{"id":2,"name":"a  ü"}']


@pytest.mark.parametrize(
    ("data", "row_format"),
    [
        (f"[\r\n  {ROWS[0]},\r\n  {ROWS[1].replace(':', ': ')}\r\n]".encode("utf-16"), "json"),
        ("\n".join(ROWS).replace(",", ",\n "), "json"),
        ("\ufeff" + "\r\n\r\n".join(ROWS), "jsonl"),
    ],
)
def test_json_numbers_keep_all_digits(data, row_format) -> None:
    assert documents(data, row_format) == ROWS


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-32-be", "gb18030"])
@pytest.mark.parametrize(("text", "row_format"), [("[1]\n[2]\n", "jsonl"), ("[1,\n2]\n", "json")])
def test_json_lines_are_detected_after_any_byte_order_mark(text, row_format, encoding) -> None:
    file = io.BytesIO(f"\ufeff{text}".encode(encoding))
    assert (detect_format("rows.json", file), file.tell()) == (row_format, 0)


@pytest.mark.parametrize(
    ("data", "row_format", "message"),
    [
        ('[\n{"a": 1},\n{"a": NaN}]', "json", "line 3"),
        ('[\n{"a": 1},\n]', "json", "line 3"),
        ('[\n{"a": 1}', "json", "line 2: expected ',' or ']'"),
        ('{"a": 1}\n{"a": 1} x\n', "jsonl", "line 2 is not a JSON document"),
        ('[\n"ö"]'.encode("cp1252"), "json", "line 2 is not UTF-8"),
        (b"PAR1 and no more", "parquet", "cannot read the Parquet file"),
    ],
)
def test_invalid_file_error_gives_line_number(data, row_format, message) -> None:
    with pytest.raises(InvalidRequest, match=message):
        documents(data, row_format)


def test_parquet_values_convert_to_json_losslessly() -> None:
    columns = {
        "id": pa.array([2**63 - 1, None]),
        "small": pa.array([0.1, float("nan")], pa.float32()),
        "price": pa.array([Decimal("12345678901234567.80"), None]),
        "at": pa.array([1_700_000_000_123_456_789, 0], pa.timestamp("ns", "Europe/Berlin")),
        "day": pa.array([date(2026, 1, 31), None]),
        "data": pa.array([b"\xff", None]),
        "kind": pa.array(["a", "a"]).dictionary_encode(),
        "tags": pa.array([[("k", 1.0)], None], pa.map_(pa.string(), pa.float64())),
        "lines": pa.array([[{"n": 1}], []]),
    }
    file = io.BytesIO()
    pq.write_table(pa.table(columns), file)
    assert detect_format("part-0", io.BytesIO(file.getvalue())) == "parquet"
    full, sparse = documents(file.getvalue(), "parquet")
    assert full == (
        '{"id":9223372036854775807,"small":0.1,"price":12345678901234567.80,'
        '"at":"2023-11-14T22:13:20.123456789Z","day":"2026-01-31","data":"/w==","kind":"a",'
        '"tags":{"k":1.0},"lines":[{"n":1}]}'
    )
    assert sparse == (
        '{"id":null,"small":"NaN","price":null,"at":"1970-01-01T00:00:00Z","day":null,'
        '"data":null,"kind":"a","tags":null,"lines":[]}'
    )


def test_csv_starting_with_parquet_magic_is_detected_as_csv() -> None:
    assert detect_format("codes.csv", io.BytesIO(b"PAR1,PAR2\n")) == "csv"


def test_xlsx_file_is_rejected_despite_csv_extension() -> None:
    with pytest.raises(InvalidRequest, match="save the sheet as CSV"):
        detect_format("orders.csv", io.BytesIO(b"PK\x03\x04"))


def test_field_of_tries_exact_name_before_dotted_path() -> None:
    assert field_of(b'{"a.b": 1, "a": {"b": 2}}', "a.b") == b"1"
    assert field_of(b'{"a": {"b": 2.50}}', "a.b") == b"2.50"


class OneByteReader(io.BufferedIOBase):
    """A pipe that delivers one byte at a time."""

    def __init__(self, data: bytes) -> None:
        self._data = io.BytesIO(data)

    def read1(self, _size=-1) -> bytes:
        return self._data.read(1)


@pytest.mark.parametrize("stream", [io.BytesIO, OneByteReader])
@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"one\r\nt\rwo\r\r\nf\x0b\x85\nlast\r", [b"one", b"t\rwo\r", b"f\x0b\x85", b"last"]),
        (b"one\rtwo\r\rf\x0b\x85", [b"one", b"two", b"", b"f\x0b\x85"]),
    ],
)
def test_bare_cr_ends_line_only_if_input_has_no_lf(stream, content, expected):
    chunks = read_lines(stream(content))
    assert [line for chunk in chunks for line in chunk] == list(enumerate(expected, 1))


def test_cr_delimited_input_can_be_larger_than_line_limit() -> None:
    line = b"x" * 9_999
    count = 2 * LINE_BYTES_MAX // len(line)
    chunks = read_lines(io.BytesIO((line + b"\r") * count))
    assert [text for chunk in chunks for _, text in chunk] == [line] * count
