"""`Table` behaves like a dict, and its snapshots like copies of that dict."""

import random

import pytest

from tidings.core.table import CHUNK_ROWS_MAX, Table


def rows_of(snapshot):
    return [row for chunk in snapshot for row in chunk.items()]


@pytest.mark.parametrize("seed", range(5))
def test_snapshots_match_dict_copies_in_content_and_order(seed):
    rng = random.Random(seed)
    expected = {str(number): 0 for number in range(rng.randrange(3 * CHUNK_ROWS_MAX))}
    table, snapshots = Table(dict(expected)), []
    for step in range(60):
        first = rng.randrange(3 * CHUNK_ROWS_MAX)
        is_removal = rng.random() < 0.5
        for name in map(str, range(first, first + rng.randrange(2 * CHUNK_ROWS_MAX))):
            if is_removal:
                table.remove(name)
                expected.pop(name, None)
            else:
                table.put(name, step)
                expected[name] = step
        if rng.random() < 0.5:
            snapshots.append((table.snapshot(), list(expected.items())))
    assert list(table.rows.items()) == list(expected.items())
    assert len(snapshots) > 10
    for snapshot, rows in snapshots:
        assert rows_of(snapshot) == rows
        assert all(0 < len(chunk) <= CHUNK_ROWS_MAX for chunk in snapshot)


def test_change_after_a_snapshot_copies_only_its_chunk():
    table = Table({str(number): 0 for number in range(3 * CHUNK_ROWS_MAX)})
    before = table.snapshot()
    table.put(str(CHUNK_ROWS_MAX), 1)
    shared = [old is new for old, new in zip(before, table.snapshot(), strict=True)]
    assert shared == [True, False, True]
