import runpy
import subprocess
import sys
from collections.abc import Sequence
from importlib.machinery import ModuleSpec, PathFinder
from types import ModuleType

import crc32c as package
import pytest
from hypothesis import given
from hypothesis import strategies as st

from tidings import crc
from tidings.crc import crc32c


def test_crc32c_matches_rfc_3720_vectors() -> None:
    assert crc32c(bytes(32)) == 0x8A9136AA
    assert crc32c(b"\xff" * 32) == 0x62A8AB43


@given(st.binary(max_size=100))
def test_crc32c_matches_crc32c_package(data: bytes) -> None:
    assert crc32c(data) == crc32c(memoryview(data)) == package.crc32c(data)


def test_falls_back_to_public_api_if_c_extension_is_not_found(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    find_spec = PathFinder.find_spec

    def hide_extension(
        name: str, path: Sequence[str] | None = None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        return None if name == "_crc32c" else find_spec(name, path, target)

    monkeypatch.setattr(PathFinder, "find_spec", hide_extension)
    assert runpy.run_path(crc.__file__)["crc32c"] is package.crc32c


def test_record_batch_import_skips_crc32c_package_and_argparse() -> None:
    # Block hypothesis, which is installed only for tests, as `tidings serve` does.
    program = (
        "import sys; sys.modules['hypothesis'] = None; "
        "import tidings.protocol.batches.record_batch; "
        "print('argparse' in sys.modules, 'crc32c' in sys.modules)"
    )
    command = [sys.executable, "-c", program]
    result = subprocess.run(command, capture_output=True, text=True, check=True, timeout=60)
    assert result.stdout.split() == ["False", "False"]
