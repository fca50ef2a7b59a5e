"""The embedded formats of the REST proxy."""

import random
from base64 import b64encode

import pytest

from tidings.services.rest_proxy.formats import BASE64_SLICE_CHARACTERS, to_bytes

SLICE_BYTES = BASE64_SLICE_CHARACTERS // 4 * 3


@pytest.mark.parametrize("slices", [1, 2, 5])
@pytest.mark.parametrize("extra_bytes", [-2, -1, 0, 1])
def test_large_binary_value_is_decoded(slices, extra_bytes):
    value = random.Random(0).randbytes(slices * SLICE_BYTES + extra_bytes)
    assert to_bytes("binary", b'"%b"' % b64encode(value)) == value


@pytest.mark.parametrize("first_bytes", [1, SLICE_BYTES - 1, SLICE_BYTES + 1])
def test_padding_inside_large_binary_value_is_rejected(first_bytes):
    text = b64encode(bytes(first_bytes)) + b64encode(bytes(3 * SLICE_BYTES))
    with pytest.raises(ValueError, match=r"requires base64 .*after padding"):
        to_bytes("binary", b'"%b"' % text)
