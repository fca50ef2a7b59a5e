"""The search in a batch's bytes passes over no record that the filter would keep."""

import json
import sys

from hypothesis import example, given
from hypothesis import strategies as st

from tidings.client.consumer import Fetched, decoded_runs, records_of
from tidings.client.record_filter import RecordFilter
from tidings.client.schemas import RegisteredSchemas
from tidings.client.search import fold, literal_parts, possible_matches
from tidings.protocol.batches.record_batch import Compression
from tidings.protocol.batches.records import ALL_OFFSETS, RecordFields, encode_batch

PIECES = ["k", "K", "\u212a", "1", " ", '"', ":", "ö", r"\u006b", r"\u004B", r"\u212a", r"\u0031"]
TEXTS = st.lists(st.sampled_from(PIECES), max_size=4).map("".join)
CONTENTS = st.none() | TEXTS.map(str.encode) | TEXTS.map(lambda text: f'"{text}"'.encode())
HEADERS = st.lists(st.tuples(TEXTS, CONTENTS), max_size=1)
FILLER = RecordFields(0, None, b"-" * 2000, ())


def found_offsets(records, search):
    """Return the offsets that the finder passes on, and those that the filter keeps."""
    selection = RecordFilter(RegisteredSchemas(), "orders", search=search)
    fetched = Fetched(0, encode_batch([*records, FILLER], Compression.NONE), ())
    runs = decoded_runs(fetched, ALL_OFFSETS, selection.finder(is_exact=True))
    kept = {record.offset for record in records_of(*fetched) if selection.keep(record)}
    return {offset for run in runs for offset in run.offsets}, kept


@given(st.lists(st.builds(RecordFields, st.just(0), CONTENTS, CONTENTS, HEADERS)), TEXTS)
@example([RecordFields(0, None, rb'"\u004B\u0031"', ())], "k1")
def test_finder_passes_on_every_match(records, search):
    found, kept = found_offsets(records, search)
    assert found >= kept


def test_finder_passes_over_the_other_records():
    values = [b"hay", b"a Needle", b"hay", rb'"\u00f6"']
    assert found_offsets([RecordFields(0, None, v, ()) for v in values], "needle") == ({1}, {1})


def test_every_character_that_folds_to_a_literal_is_a_possible_match():
    characters = (chr(code) for code in range(0x80, sys.maxunicode) if not 0xD800 <= code < 0xE000)
    disguises = [character for character in characters if fold(character)[0].isascii()]
    assert "\u212a" in disguises
    for character in disguises:
        if parts := literal_parts(fold(character)):
            for data in (character.encode(), json.dumps(character).encode()):
                assert possible_matches(b"-" * 100 + data, parts, []), character
