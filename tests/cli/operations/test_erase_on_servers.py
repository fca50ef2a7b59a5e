"""After `tidings erase`, deleted bytes are only where its result says."""

import re
from pathlib import Path

import pytest

from tests.maintenance.copy.test_real_backups import run_ok
from tests.support.cluster.operator import postgres_tool, read, serving, write
from tests.support.iceberg.table_broker import running_broker
from tests.support.servers import databases
from tests.support.servers.skipping import start_or_skip
from tidings.client.erasure_remainders import Remainder, remainders
from tidings.protocol.erasure import ErasureStatus


def files_with(folder: Path, text: bytes) -> set[str]:
    """Return the first part of the path of each file that contains the text."""
    files = (path for path in folder.rglob("*") if path.is_file())
    return {path.relative_to(folder).parts[0] for path in files if text in path.read_bytes()}


@pytest.mark.extended
@pytest.mark.real
def test_on_postgresql_with_s3_only_the_named_files_of_the_database_have_deleted_records(tmp_path):
    with start_or_skip(databases.postgres) as postgres, start_or_skip(databases.s3) as s3:
        order, blobs = databases.postgres_url(postgres.address), databases.s3_url(s3.address)
        database, bucket = (
            Path(postgres._command[postgres._command.index("-D") + 1]),
            s3._command[-1],
        )
        with serving(["--order", order, "--blobs", blobs, "--blob-delete-delay-ms=1s"]) as broker:
            to = "-b", broker.address
            write(broker.address, "secret", 2, topic="people")
            write(broker.address, "secret", 2, 300_000, topic="people")
            for size in (10, 100_000):
                (tmp_path / "lines").write_text(f"{'secret' * size}\n{'public' * size}\n")
                run_ok("produce", f"cut-{size}", "--file", tmp_path / "lines", *to)
                run_ok("topics", "purge", f"cut-{size}", "--before=1", "--yes", *to)
            run_ok("topics", "delete", "people", "--yes", *to)
            assert files_with(Path(bucket), b"secret")

            source = "--from", order, "--from-blobs", blobs
            run_ok("copy", "--keep-source", *source, "--to", tmp_path / "backup")
            assert not files_with(tmp_path / "backup", b"secret")
            assert files_with(tmp_path / "backup", b"public")

            said = run_ok("erase", *to)
            assert not files_with(Path(bucket), b"secret")
            assert read(broker.address, topic="cut-10") == {1: b"public" * 10}
            assert read(broker.address, topic="cut-100000") == {1: b"public" * 100_000}
        for remainder in (Remainder.POSTGRES, Remainder.BUCKET):
            assert remainder.sentence() in said
        assert re.search(r"Interrupted uploads and copies may have left blobs until 20", said)
        assert "etcd" not in said
        (vacuum,) = re.findall("`(VACUUM.*)`", Remainder.POSTGRES.remedy)
        postgres_tool(postgres, "psql", "-d", "postgres", "-c", vacuum, "-c", "CHECKPOINT")
        assert files_with(database, b"secretsecret") == {"pg_wal"}


@pytest.mark.extended
@pytest.mark.real
def test_result_names_the_tables_that_keep_purged_rows(tmp_path):
    with running_broker(tmp_path) as broker:
        for topic in ("purged", "whole", "dropped"):
            write(broker.address, "row", 2, topic=topic)
            broker.alter(topic, "table.enable=true")
            broker.wait_for_rows(topic, 2)
        broker.run("topics", "purge", "purged", "--before=1", "--yes")
        broker.run("topics", "delete", "dropped", "--yes")
        said = broker.run("erase")
    assert re.findall(r"The Iceberg table of (\w+)", said) == ["purged"]
    assert Remainder.DELETED_TABLES.sentence() in said


def test_result_of_an_older_broker_names_everything_that_it_does_not_report():
    said = " ".join(remainders(ErasureStatus(1, "ended", 0, 0, 0), str))
    for words in ("before 0.8.0", "any topic", "two hours", "PostgreSQL", "etcd", "bucket"):
        assert words in said
