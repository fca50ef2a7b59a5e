"""Permissions of data folders and secret files."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tidings.inputs.file_permissions import make_private, warn_of_readable
from tidings.stores.folder_lock import locked
from tidings.testing import broker

pytestmark = pytest.mark.skipif(os.name == "nt", reason="Windows has no POSIX file modes")


def mode_of(path: Path) -> int:
    return path.stat().st_mode & 0o777


@pytest.mark.parametrize(("before", "after"), [(0o755, 0o700), (0o750, 0o750), (0o700, 0o700)])
def test_world_accessible_data_folder_is_made_private(
    tmp_path: Path, before: int, after: int
) -> None:
    tmp_path.chmod(before)
    make_private(tmp_path)
    assert mode_of(tmp_path) == after


def test_failure_to_restrict_a_folder_is_logged(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    def refuse(_path: Path, _mode: int) -> None:
        raise PermissionError(1, "Operation not permitted")

    tmp_path.chmod(0o755)
    (tmp_path / "journal.sqlite").touch()
    (tmp_path / "journal.sqlite").chmod(0o644)
    monkeypatch.setattr(Path, "chmod", refuse)
    make_private(tmp_path)
    assert "is readable by all local users" in caplog.text


@pytest.mark.real
def test_records_in_a_folder_of_another_user_are_restricted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    chmod = Path.chmod

    def refuse_the_folder(path: Path, mode: int) -> None:
        if path == tmp_path:
            raise PermissionError(1, "Operation not permitted")
        chmod(path, mode)

    tmp_path.chmod(0o777)
    monkeypatch.setattr(Path, "chmod", refuse_the_folder)
    for _ in range(2):
        with broker(data=tmp_path) as kafka:
            kafka.reset()
            kafka.create_topic("news")
            kafka.append("news", [b"small", bytes(500_000)])
            readable = {path.name for path in tmp_path.iterdir() if mode_of(path) & 0o007}
            assert readable <= {"lock", "tidings.json"}
    assert "readable by all" not in caplog.text


def test_only_world_readable_secret_files_cause_a_warning(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for name, mode in (("open", 0o644), ("closed", 0o640)):
        (tmp_path / name).write_text("admin:secret")
        (tmp_path / name).chmod(mode)
    warn_of_readable([tmp_path / "open", tmp_path / "closed"])
    (record,) = caplog.records
    assert str(tmp_path / "open") in record.getMessage()


@pytest.mark.real
def test_broker_restricts_its_folder_and_warns_about_readable_secrets(tmp_path: Path) -> None:
    users, data = tmp_path / "users", tmp_path / "data"
    users.write_text("admin:secret")
    users.chmod(0o644)
    data.mkdir(0o755)
    command = [sys.executable, "-m", "tidings", "serve", "--data", str(data), "--no-console"]
    command += ["--listen", "SASL_PLAINTEXT://127.0.0.1:0", "--users-file", str(users)]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen([*command, "--no-schema-registry"], text=True, **pipes) as process:
        assert process.stdout
        assert "listens" in process.stdout.readline()
        assert mode_of(data) == 0o700
        process.terminate()
        assert f"the secrets in {users} are readable" in process.communicate()[1]


def test_new_data_folder_is_private_from_the_start_whatever_the_umask(tmp_path: Path) -> None:
    before = os.umask(0o007)
    try:
        with locked(tmp_path / "backups" / "monday"):
            assert mode_of(tmp_path / "backups" / "monday") == 0o700
    finally:
        os.umask(before)
