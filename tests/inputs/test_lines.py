"""The line readers, with lines that span chunks."""

import io
from itertools import chain, product

import pytest

from tidings.errors import InvalidRequest
from tidings.inputs import lines

TEXTS = [b"".join(parts) for n in range(7) for parts in product([b"a", b"\r", b"\n"], repeat=n)]
START = b"first\n"


@pytest.fixture(params=[1, 2, 3])
def _small_chunks(request, monkeypatch):
    monkeypatch.setattr(lines, "CHUNK_BYTES", request.param)
    monkeypatch.setattr(lines, "WHOLE_LINES_BYTES", request.param)


@pytest.mark.usefixtures("_small_chunks")
def test_whole_lines_do_not_depend_on_chunk_boundaries():
    for text in TEXTS:
        batches = lines.read_whole_lines(io.BytesIO(START + text))
        assert [*chain.from_iterable(batches)] == (START + text).splitlines(keepends=True)


@pytest.mark.usefixtures("_small_chunks")
def test_numbered_lines_do_not_depend_on_chunk_boundaries():
    for text in TEXTS:
        content = START + text + b"last"
        expected = content.replace(b"\r\n", b"\n").split(b"\n")
        batches = lines.read_lines(io.BytesIO(content))
        assert [*chain.from_iterable(batches)] == [*enumerate(expected, 1)]


@pytest.mark.usefixtures("_small_chunks")
def test_cr_delimited_lines_do_not_depend_on_chunk_boundaries(monkeypatch):
    monkeypatch.setattr(lines, "LINE_BYTES_MAX", 12)
    for text in TEXTS:
        content = b"first\r" * 3 + text + b"last"
        batches = lines.read_lines(io.BytesIO(content))
        assert [*chain.from_iterable(batches)] == [*enumerate(content.splitlines(), 1)]


@pytest.mark.usefixtures("_small_chunks")
@pytest.mark.parametrize("start", [b"", START])
def test_caller_can_allow_longer_lines(monkeypatch, start):
    monkeypatch.setattr(lines, "LINE_BYTES_MAX", 12)
    content = start + b"x" * 40 + b"\r\n" + b"y" * 40
    batches = lines.read_lines(io.BytesIO(content), line_bytes_max=41)
    assert [*chain.from_iterable(batches)] == [*enumerate(content.splitlines(), 1)]
    with pytest.raises(InvalidRequest, match="limit: 30 bytes"):
        list(lines.read_lines(io.BytesIO(content), line_bytes_max=30))


@pytest.mark.parametrize("read", [lines.read_lines, lines.read_whole_lines])
def test_line_above_the_limit_is_rejected(read):
    with pytest.raises(InvalidRequest, match="line 2 is too long"):
        list(read(io.BytesIO(START + b"x" * (lines.LINE_BYTES_MAX + 1))))
