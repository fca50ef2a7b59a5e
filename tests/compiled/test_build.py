"""An installation survives a failed build, so only this test notices one."""

import os
import shutil

import pytest

from tidings.compiled import IS_COMPILED


@pytest.mark.skipif(not shutil.which(os.environ.get("CC", "gcc")), reason="gcc is not installed")
@pytest.mark.skipif(os.environ.get("TIDINGS_EXTENSIONS") == "no", reason="compiling is turned off")
def test_checkout_is_compiled_where_there_is_a_compiler():
    assert IS_COMPILED, "run `TIDINGS_EXTENSIONS=yes make clean setup` to see the compiler's error"
