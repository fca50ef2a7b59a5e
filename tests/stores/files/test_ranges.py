"""Reading many ranges of files at once, in C and in Python."""

from random import Random

import pytest

from tidings.stores.files.ranges import read_ranges, read_ranges_in_python

pytestmark = pytest.mark.parametrize(
    "read", [read_ranges, read_ranges_in_python], ids=["default", "python"]
)


def test_ranges_of_several_files_are_concatenated(tmp_path, read):
    rng = Random(0)
    contents = {tmp_path / name: rng.randbytes(20_000) for name in ("a", "ab", "c")}
    for path, data in contents.items():
        path.write_bytes(data)
    for count in range(30):
        paths = rng.choices(list(contents), k=count)
        ranges = [(path, rng.randrange(15_000), rng.choice([0, 1, 5000])) for path in paths]
        expected = b"".join(contents[path][start : start + size] for path, start, size in ranges)
        assert read(tuple((bytes(path), start, size) for path, start, size in ranges)) == expected


@pytest.mark.parametrize(("name", "position"), [("file", 6), ("file", 99), ("gone", 0), (".", 0)])
def test_range_that_cannot_be_read_completely_fails_the_call(tmp_path, read, name, position):
    (tmp_path / "file").write_bytes(b"0123456789")
    intact = bytes(tmp_path / "file"), 5, 5
    assert read((intact,)) == b"56789"
    assert read((intact, (bytes(tmp_path / name), position, 5), intact)) is None
