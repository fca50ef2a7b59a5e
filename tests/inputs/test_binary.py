"""Binary data is not cut into lines, and text in any encoding is."""

import gzip
import io
import pickle
from random import Random

import msgspec
import pytest

from tidings.inputs.binary import SAMPLE_BYTES, BinaryInput
from tidings.inputs.lines import read_line_runs

PROSE = b"An ordinary line of text.\n" * 400

BINARY = {
    "protobuf": b"\n\x03ada\x10\x96\x01\x18\n%\0\0\x80?",
    "protobuf with one string": b"\n\x03ada",
    "protobuf with one number": b"\x08\n",
    "protobuf with long text": b"\x12\xa0\x51" + PROSE,
    "protobuf with an id and text": b"\n$" + b"a" * 36 + b"\x12\xa0\x51" + PROSE,
    "protobuf with one long string": b"\n\xc8\x01" + PROSE[:200],
    "avro with a schema id": b"\0\0\0\0\x01\nhello",
    "msgpack": msgspec.msgpack.encode({"a": 1, "b": 10}),
    "pickle": pickle.dumps(PROSE),
    "gzip": gzip.compress(PROSE),
    "png": b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR",
    "pdf": b"%PDF-1.7\n" + PROSE[:2000] + Random(1).randbytes(9000),
    "random": Random(2).randbytes(100_000),
    "only cr": b"\0\r\0",
}

TEXT = {
    **{name: "Köln, 5 €\nGenève\n".encode(name) for name in ("utf-8", "cp1252", "iso-8859-15")},
    **{name: "東京\n大阪\n".encode(name) for name in ("shift-jis", "gb18030", "iso-2022-jp")},
    "koi8": "Москва\n".encode("koi8-r") * 2,
    "utf-16": "Köln\n東京\n".encode("utf-16"),
    "terminal": b"\x1b[31merror\x1b[0m\a\n_\bx\f\v\n\x1a",
    "fix": "8=FIX.4.4\x0158=Müller\x0110=001\x01\n".encode("latin-1") * 2,
    "hive": "1\x01\x01Ö\x02b\x03c\n".encode() * 2,
    "hl7": b"\x0bMSH|^~\\&\rPID|1\r\x1c\r\n" * 2,
    "separators": b"a\x1fb\x1e\n" * 2,
    "one null": "Grüße\0\naus Köln\n".encode(),
    "stray nulls": (PROSE[:500] + b"\0") * 3,
    "late nulls": PROSE[:SAMPLE_BYTES] + bytes(5000) + PROSE,
}


def lines_of(data, chunk_bytes=100_000, **options):
    runs = read_line_runs(io.BytesIO(data), None, chunk_bytes, **options)
    return [line for _, text in runs for line in text.split(b"\n")[:-1]]


@pytest.mark.parametrize("chunk_bytes", [1, 100_000])
@pytest.mark.parametrize("name", BINARY)
def test_binary_data_is_not_cut(name, chunk_bytes):
    with pytest.raises(BinaryInput):
        lines_of(BINARY[name], chunk_bytes, requires_text=True)


@pytest.mark.parametrize("name", TEXT)
def test_text_is_cut_as_without_the_check(name):
    lines = lines_of(TEXT[name], requires_text=True)
    assert lines == lines_of(TEXT[name])
    assert len(lines) > 1


def test_binary_data_without_a_line_end_stays_whole():
    assert lines_of(b"\0\0\0\0\x63\xff", requires_text=True) == [b"\0\0\0\0\x63\xff"]
