"""Which existing files a service may change without an option."""

import tempfile
from pathlib import Path

import pytest

from tidings.trouble.supervision.guards.written_files import WrittenFiles

LOGS = """app.log app.log.1 app.log.2027-01-05.0.gz app-2027-01-05.log log20270105.txt nohup.out
access_log logs/app.json state/LOG state/LOG.old.17 app.pid RUNNING_PID app.log.lck .app.lock
logs/connect.log.2027-01-05-11 logs/kafkaServer.out logs/localhost_access_log.2027-01-05.txt
log/production.log.0 logs/billing/error-2027-01-05.json.gz logs/worker.err.1"""

TOOLS = """__pycache__/a.nbi node_modules/.cache/a target/classes/A.class ../home/.m2/repository/a
../home/.cache/go-build/ab/c ../home/.config/go/telemetry/local/a.count tagged/a tmp/cache/a
../home/.cache/pip/a app.tsbuildinfo tmp/cache/bootsnap/load-path-cache tmp/pids/puma.state
tmp/restart.txt tmp/main temp/upload.tmp"""

DATA = """balances.json catalog.json blog changelog.md audit_log.csv login.txt state/000003.log
build/a dist/a bin/run data/a.csv .cache/a ../balances.json ../home/balances.json uv.lock
tmp/balances.json temp/balances.json .tmp/state/a tmp/storage/a tmp/cache.json ../tmp/balances.json
logs/ledger.db logs/ledger.jsonl log/orders-2027-01-05.csv logs/catalog.json logs/payout.json
logs/orders-0/00000000000000000000.log logs/app.db app.json cache/a"""


@pytest.mark.parametrize(
    ("name", "may_change"),
    [
        *((name, True) for name in f"{LOGS} {TOOLS}".split()),
        *((name, False) for name in DATA.split()),
    ],
)
def test_only_listed_files_may_change(monkeypatch, tmp_path, name: str, may_change: bool) -> None:
    # The folders above a project say nothing about its files.
    project = tmp_path.resolve() / "tmp/logs/node_modules/shop"
    path = (project / name).resolve()
    for file in (path, project / "pom.xml", project / "tagged/CACHEDIR.TAG"):
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text("content" * (100 if name == "uv.lock" else 1))
    monkeypatch.chdir(project)
    monkeypatch.setenv("HOME", str(project.parent / "home"))
    monkeypatch.delenv("XDG_CACHE_HOME", raising=False)
    assert WrittenFiles().may_change(path, is_removal=True) == may_change


@pytest.mark.parametrize("name", ["tmp", "logs"])
def test_folder_with_data_may_not_be_moved_away(monkeypatch, tmp_path: Path, name: str) -> None:
    monkeypatch.chdir(tmp_path)
    Path(name).mkdir()
    Path(name, "balances.json").touch()
    assert not WrittenFiles().may_change(Path.cwd() / name, is_removal=True)


def test_file_is_new_only_if_the_service_has_created_it(monkeypatch, tmp_path: Path) -> None:
    monkeypatch.chdir(tmp_path)
    files, own, other = WrittenFiles(), Path.cwd() / "own", Path.cwd() / "other"
    files.note(own)
    own.touch()
    other.touch()  # by one of the user's programs, during the search
    files.note(other)
    assert [files.may_change(path, is_removal=False) for path in (own, other)] == [True, False]


def test_new_temporary_file_is_listed_unless_its_name_is_generated(monkeypatch, tmp_path) -> None:
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    files = WrittenFiles()
    paths = [tmp_path.resolve() / name for name in ("state.json", "librocksdbjni18189672249.so")]
    for path in paths:
        files.note(path)
        path.write_text("content")
    assert files.take_new() == paths[:1]
