"""Tests use the machine's Docker engine only if they can also run its client."""

import pytest

from tests.programs.image import engine


@pytest.mark.parametrize("has_client", [False, True])
@pytest.mark.parametrize("address", ["variable", "socket", None])
def test_machine_engine_needs_an_address_and_a_client(address, has_client, tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/other" if address == "variable" else "")
    monkeypatch.setattr(engine, "DEFAULT_SOCKET", tmp_path / "socket")
    if address == "socket":
        (tmp_path / "socket").touch()
    if has_client:
        (tmp_path / "docker").touch(0o755)
    assert engine.machine_has_engine() == (has_client and address is not None)
