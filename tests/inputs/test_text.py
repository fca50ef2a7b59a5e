"""Text is converted to UTF-8 according to its byte-order mark, or to `--encoding`."""

import io

import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings.errors import InvalidRequest
from tidings.inputs.text import CHUNK_BYTES, as_utf8, decode_text

MARKED = ["utf-8", "utf-16-le", "utf-16-be", "utf-32-le", "utf-32-be", "gb18030"]


class ShortReads(io.BytesIO):
    def __init__(self, data: bytes, chunk_bytes: int) -> None:
        super().__init__(data)
        self._chunk_bytes = chunk_bytes

    def read1(self, _size: int | None = -1, /) -> bytes:
        return super().read1(self._chunk_bytes)


@given(
    text=st.text(st.characters(exclude_characters="\0", exclude_categories=["Cs"])),
    encoding=st.sampled_from(MARKED),
    stated=st.sampled_from([None, "cp1252", "gb18030"]),
    chunk_bytes=st.integers(1, 7),
)
def test_byte_order_mark_decides_the_encoding(text, encoding, stated, chunk_bytes) -> None:
    data = f"\ufeff{text}".encode(encoding)
    assert as_utf8(ShortReads(data, chunk_bytes), stated).read() == text.encode()
    assert decode_text(data) == text


@pytest.mark.parametrize("encoding", ["shift_jis", "gb18030", "iso2022_jp", "utf-16-be"])
@pytest.mark.parametrize("chunk_bytes", [3, CHUNK_BYTES])
def test_stated_encoding_is_converted_across_chunks(encoding, chunk_bytes) -> None:
    text = "a日本\r\n" * (chunk_bytes // 2)
    assert as_utf8(ShortReads(text.encode(encoding), chunk_bytes), encoding).read() == text.encode()


@pytest.mark.parametrize("data", [b"", b"\xff", b"\0\0\xfe", b"K\xf6ln\n", b"\x841\x95\n"])
def test_bytes_without_a_mark_pass_unchanged(data) -> None:
    assert as_utf8(ShortReads(data, 1)).read() == data


def test_bytes_after_the_mark_of_utf8_pass_unchanged() -> None:
    assert as_utf8(io.BytesIO(b"\xef\xbb\xbfK\xf6ln")).read() == b"K\xf6ln"


def test_base64_is_not_taken_for_the_mark_of_utf7() -> None:
    assert as_utf8(io.BytesIO(b"+/v8AA==\n")).read() == b"+/v8AA==\n"
    assert decode_text(b"+/v8AA==") == "+/v8AA=="


def test_short_line_is_available_without_further_input() -> None:
    source = ShortReads(b"a\nb\n", 2)
    assert as_utf8(source).readline() == b"a\n"
    assert source.tell() == 2


@pytest.mark.parametrize(
    ("data", "stated", "message"),
    [
        (b"\x81", "cp1252", "not valid cp1252 .* Give the right encoding with --encoding"),
        ("日".encode("shift_jis")[:1], "shift_jis", "not valid shift_jis .* --encoding"),
        ("ab".encode("utf-16")[:-1], "cp1252", "not valid utf-16 .* overrides --encoding"),
    ],
)
def test_undecodable_input_names_the_encoding_option(data, stated, message) -> None:
    with pytest.raises(InvalidRequest, match=message):
        as_utf8(io.BytesIO(data), stated).read()
