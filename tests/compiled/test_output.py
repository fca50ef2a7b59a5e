"""Varints are the same in both forms of the buffer."""

from hypothesis import example, given
from hypothesis import strategies as st

from tests.support.batch_builders import varint
from tests.support.forms import agreed
from tidings.compiled import output


@given(st.integers(-(2**63), 2**63 - 1))
@example(-(2**63))
@example(2**63 - 1)
def test_varint_matches_an_independent_encoder(number):
    assert agreed(output, lambda form: form.varint(number)) == varint(number)
