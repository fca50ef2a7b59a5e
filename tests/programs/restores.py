"""Follows the documented backup, restore, failover and upgrade procedures on real stores.

Each procedure ends with new writes, a restart, a read of every record, and `tidings verify`. It
needs PostgreSQL, etcd and `etcdctl`; the upgrade also needs the repository's history.
"""

import contextlib
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from collections.abc import Callable, Iterator, Sequence
from io import BytesIO
from pathlib import Path

import click

from tests import ROOT
from tests.programs.downgrade import cluster_downgrade, folder_downgrade, jobs_downgrade
from tests.programs.failover import lagging_replica
from tests.support.cluster.operator import (
    NO_SERVICES,
    Records,
    new_database,
    postgres_tool,
    read,
    serving,
    tidings,
    write,
)
from tests.support.cluster.real_cluster import all_know_broker_count, output_of, wait_until
from tests.support.servers import databases, old_versions
from tests.support.servers.databases import Server
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tidings.cli.output import say
from tidings.core.levels import NEWEST_LEVEL

BATCHES = 9000
"""More batches than fit in one index page."""

LARGE_BYTES = 200_000

OLDER_RELEASES = {"c6c2f1be": 8, "b0504b2f": 10, "16ab6081": 10, "6ca36f2d": 10}
"""A build of 0.1.0, then 0.2.0, 0.5.0 and 0.6.0, with their format levels."""


def fill(address: str, prefix: str) -> Records:
    """Write a segment's worth of small batches, and some that go to data blobs."""
    return write(address, prefix, 3, LARGE_BYTES) | write(address, prefix, BATCHES)


def run_ok(*arguments: str) -> None:
    status, output = tidings(*arguments)
    assert status == 0, output


def check_restored(stores: Sequence[str], backed_up: Records) -> None:
    """Write to restored stores, restart, and compare every record."""
    run_ok("verify", *stores)
    with serving(stores) as broker:
        expected = backed_up | fill(broker.address, "new")
    with serving(stores) as broker:
        records = read(broker.address)
    mismatches = [offset for offset in expected if records.get(offset) != expected[offset]]
    assert not mismatches, f"{len(mismatches)} records differ, the first at offset {mismatches[0]}"
    run_ok("verify", *stores)


def back_up_between_writes(stores: Sequence[str], back_up: Callable[[], None]) -> Records:
    """Back up a running broker's stores, then write more; return the records in the backup."""
    with serving(stores) as broker:
        records = fill(broker.address, "old")
        back_up()
        fill(broker.address, "bad")
    return records


def etcdctl(*arguments: str) -> None:
    environment = os.environ | {"ETCDCTL_API": "3"}
    subprocess.run(["etcdctl", *arguments], check=True, capture_output=True, env=environment)


@contextlib.contextmanager
def restored_etcd(snapshot: Path, address: str) -> Iterator[None]:
    data, peer = snapshot.with_name("restored"), f"http://127.0.0.1:{free_port()}"
    member_options = [f"--initial-cluster=default={peer}", f"--initial-advertise-peer-urls={peer}"]
    etcdctl("snapshot", "restore", str(snapshot), f"--data-dir={data}", *member_options)
    command = ["etcd", f"--data-dir={data}", f"--listen-peer-urls={peer}", *member_options]
    command += [f"--{option}-client-urls=http://{address}" for option in ("listen", "advertise")]
    with tempfile.TemporaryFile() as output:
        server = Server(command, address, ready="ready to serve client requests", output=output)
        with databases._running(server):
            yield


def etcd_snapshot(folder: Path, postgres: Server) -> None:
    """Restore the order store from an etcd snapshot, while PostgreSQL keeps the newer blobs."""
    with databases.etcd() as etcd:
        stores = ["--order", f"etcd://{etcd.address}", "--blobs", new_database(postgres, "blobs")]
        snapshot = folder / "order.db"
        records = back_up_between_writes(
            stores,
            lambda: etcdctl(f"--endpoints={etcd.address}", "snapshot", "save", str(snapshot)),
        )
    with restored_etcd(snapshot, etcd.address):
        check_restored(stores, records)


def dump_with_bucket(folder: Path, postgres: Server) -> None:
    """Restore the order store into another database, which must adopt the bucket."""
    with databases.s3() as s3:
        blobs, dump = ["--blobs", databases.s3_url(s3.address)], str(folder / "order.dump")
        records = back_up_between_writes(
            ["--order", new_database(postgres, "original"), *blobs],
            lambda: postgres_tool(postgres, "pg_dump", "-Fc", "-f", dump, "original"),
        )
        stores = ["--order", new_database(postgres, "replacement"), *blobs]
        postgres_tool(postgres, "pg_restore", "-d", "replacement", dump)
        with serving(stores) as broker:
            # The broker first waits to see whether the restored registration moves.
            wait_until(lambda: "deletes no blobs" in output_of(broker))
        run_ok("adopt", *stores)
        with serving(stores) as broker:
            wait_until(lambda: "store generation" in output_of(broker))
            records |= write(broker.address, "adopted", 1, LARGE_BYTES)
            assert "deletes no blobs" not in output_of(broker)
        check_restored(stores, records)


def base_backup(_folder: Path, _postgres: Server) -> None:
    """Replace the database that holds both stores with a physical backup."""
    with databases.postgres() as primary, contextlib.ExitStack() as stack:
        backups: list[Server] = []

        def back_up() -> None:
            backups.append(stack.enter_context(databases.postgres_replica(primary)))
            postgres_tool(backups[0], "psql", "-d", "postgres", "-c", "SELECT pg_promote()")

        stores = ["--store", databases.postgres_url(primary.address)]
        records = back_up_between_writes(stores, back_up)
        check_restored(["--store", databases.postgres_url(backups[0].address)], records)


def only_blobs_restored(folder: Path, postgres: Server) -> None:
    """Restore only the blobs: `verify` lists the lost offsets, and the others stay readable."""
    order, blobs = new_database(postgres, "newer"), new_database(postgres, "older")
    stores, dump = ["--order", order, "--blobs", blobs], str(folder / "blobs.dump")
    with serving(stores) as broker:
        records = fill(broker.address, "old")
        postgres_tool(postgres, "pg_dump", "-Fc", "-f", dump, "older")
        records |= fill(broker.address, "bad")
    postgres_tool(postgres, "pg_restore", "--clean", "-d", "older", dump)
    status, output = tidings("verify", *stores)
    assert status == 1, output
    lost_end = 1 + max(map(int, re.findall(r"offsets \d+ to (\d+)", output)))
    with serving(stores) as broker:
        records |= fill(broker.address, "new")
    with serving(stores) as broker:
        assert read(broker.address, timeout_s=5).items() < records.items()
        surviving = {offset: value for offset, value in records.items() if offset >= lost_end}
        assert read(broker.address, lost_end) == surviving
        run_ok(
            "topics", "purge", "orders", "--before", str(lost_end), "--yes", "-b", broker.address
        )
    backup = ["--from", order, "--from-blobs", blobs, "--to", str(folder / "backup")]
    run_ok("copy", "--keep-source", *backup)
    check_restored(stores, surviving)


def copy_through_a_folder(folder: Path, postgres: Server) -> None:
    """Back up a cluster with `tidings copy`, and restore it into new stores."""
    source, backup = new_database(postgres, "source"), str(folder / "backup")
    records = back_up_between_writes(
        ["--store", source],
        lambda: run_ok("copy", "--keep-source", "--from", source, "--to", backup),
    )
    run_ok("verify", backup)
    destination = new_database(postgres, "destination")
    run_ok("copy", "--keep-source", "--from", backup, "--to", destination)
    status, output = tidings("serve", "--port", "0", "--order", destination, "--blobs", source)
    assert status != 0, output
    assert "another copy of its data" in output, output
    check_restored(["--store", destination], records)


@contextlib.contextmanager
def old_and_new(
    release: str, folder: Path, order: str
) -> Iterator[tuple[Server, Server, list[str]]]:
    """Yield a broker of an earlier release and one of this version, and their stores."""
    archive = subprocess.check_output(["git", "archive", release, "src"], cwd=ROOT)
    with tarfile.open(fileobj=BytesIO(archive)) as files:
        files.extractall(folder / release)
    with databases.s3() as s3, contextlib.ExitStack() as stack:
        stores = ["--order", order, "--blobs", databases.s3_url(s3.address)]
        old, new = (cluster_member(stack, [*NO_SERVICES, *stores]) for _ in range(2))
        old._environment["PYTHONPATH"] = str(folder / release / "src")
        yield old, new, stores


def rolling_upgrade(folder: Path, postgres: Server) -> None:
    """Run the last release beside this version; each must read all records."""
    order = new_database(postgres, "rolled")
    with old_and_new(old_versions.last_release(), folder, order) as (old, new, stores):
        old.start()
        records = fill(old.address, "old")
        new.start()
        wait_until(lambda: all_know_broker_count([old, new], 2))
        # Each broker leads some of these topics, so one forwards its submissions to the other.
        for topic in map(str, range(8)):
            assert write(new.address, "any", 100, topic=topic) == read(old.address, topic=topic)
        for prefix in ("mix", "mux", "max", "mex"):
            records |= fill(new.address, prefix)
        for stopped, survivor in ((old, new), (new, old)):
            stopped.stop()
            survivor.stop()
            survivor.start()
            assert read(survivor.address) == records
            stopped.start()
        old.stop()
        new.stop()
        check_restored(stores, records)


def upgrade_from_older_releases(folder: Path, postgres: Server) -> None:
    """Refuse to start beside a release before the last, and take over once it has stopped."""
    for release, level in OLDER_RELEASES.items():
        order = new_database(postgres, database := f"upgraded_{release}")
        with old_and_new(release, folder, order) as (old, new, stores):
            old.start()
            records = fill(old.address, "old")
            new.begin_start()
            wait_until(lambda new=new: "runs a version of Tidings before" in output_of(new))
            new.stop()
            records |= fill(old.address, "still")
            assert journal_level(postgres, database) == level
            old.stop()
            with serving(stores) as broker:
                for prefix in ("one", "two", "six", "ten"):
                    records |= fill(broker.address, prefix)

                def has_newest_level(address: str = broker.address, name: str = database) -> bool:
                    write(address, "any", 1, topic="levels")
                    return journal_level(postgres, name) == NEWEST_LEVEL

                # The level rises only after a grace period, in which the old broker may return.
                wait_until(has_newest_level)
            check_restored(stores, records)


def journal_level(postgres: Server, database: str) -> int:
    with tempfile.NamedTemporaryFile("r") as output:
        query = "SELECT get_byte(entry, 1) FROM tidings.slot ORDER BY slot DESC LIMIT 1"
        postgres_tool(postgres, "psql", "-d", database, "-At", "-o", output.name, "-c", query)
        return int(output.read())


PROCEDURES = {
    procedure.__name__: procedure
    for procedure in (
        etcd_snapshot,
        dump_with_bucket,
        base_backup,
        only_blobs_restored,
        copy_through_a_folder,
        lagging_replica,
        rolling_upgrade,
        upgrade_from_older_releases,
        folder_downgrade,
        cluster_downgrade,
        jobs_downgrade,
    )
}


@click.command(help=__doc__)
@click.argument("names", nargs=-1, type=click.Choice(list(PROCEDURES)))
def main(names: tuple[str, ...]) -> None:
    if "etcd_snapshot" in (names or PROCEDURES) and not shutil.which("etcdctl"):
        raise click.ClickException("etcdctl is missing: install the package etcd-client")
    with databases.postgres() as postgres:
        for name in names or PROCEDURES:
            with tempfile.TemporaryDirectory() as folder:
                PROCEDURES[name](Path(folder), postgres)
            say(f"{name}: passed")


if __name__ == "__main__":
    main()
