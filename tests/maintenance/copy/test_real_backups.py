"""Backups and restores with real commands, clients and stores."""

import asyncio
import contextlib
import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import tidings
from tests.support.cluster.operator import NO_SERVICES, new_database, read, serving, write
from tests.support.cluster.operator import tidings as run
from tests.support.cluster.real_cluster import output_of, wait_until
from tests.support.pages import code_blocks
from tests.support.servers import databases, dependencies, old_versions
from tests.support.servers.members import cluster_member
from tests.support.servers.ports import free_port
from tests.support.servers.skipping import skip_if_missing, start_or_skip
from tidings import testing
from tidings.errors import InvalidRequest

pytestmark = [pytest.mark.extended, pytest.mark.real]

LIBRDKAFKA_READER = """
import sys
from confluent_kafka import Consumer
address, topic, group, protocol = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": address, "group.id": group, "group.protocol": protocol,
    "auto.offset.reset": "earliest", "reconnect.backoff.max.ms": 500, "log_level": 0})
consumer.subscribe([topic])
while True:
    if (message := consumer.poll(0.2)) is not None and not message.error():
        print(message.value().decode(), flush=True)
"""


def run_ok(*arguments):
    status, output = run(*map(str, arguments))
    assert status == 0, output
    return " ".join(output.split())


def copy(source, destination):
    return run_ok("copy", "--keep-source", "--from", source, "--to", destination)


def test_backup_can_be_read_in_every_front_end_which_all_refuse_to_delete(tmp_path):
    source, backup = tmp_path / "source", tmp_path / "backup"
    with testing.broker(data=source) as broker:
        records = write(broker.bootstrap_servers, "kept", 3)
    assert "It is a backup" in copy(source, backup)

    async def use_library():
        async with tidings.open(backup) as log:
            assert [record.value async for record in log.read("orders")] == [*records.values()]
            with pytest.raises(InvalidRequest, match="is a backup"):
                await log.delete_topic("orders")

    asyncio.run(use_library())
    with testing.broker(data=backup) as broker, pytest.raises(InvalidRequest, match="is a backup"):
        broker.reset()
    with serving(["--data", str(backup)]) as broker:
        assert "this data is a backup" in output_of(broker)
        to = "-b", broker.address
        run_ok("consume", "orders", "--group", "readers", "--commit", *to)
        for command in (
            ["topics", "delete", "orders", "--yes"],
            ["topics", "purge", "orders", "--before=1", "--yes"],
            ["groups", "delete", "readers"],
            ["erase"],
        ):
            status, output = run(*command, *to)
            assert status == 1, output
            assert re.search(r"backup.*tidings copy --keep-source", " ".join(output.split()))
        assert read(broker.address) == records


def test_members_of_every_protocol_read_all_new_records_after_a_restore(tmp_path):
    with skip_if_missing():
        jars = dependencies.kafka_jars()
        classes = dependencies.java_classes(Path(__file__).with_name("GroupReader.java"), jars)
    programs = {
        "java": dependencies.java("-cp", f"{classes}:{jars}/*", "GroupReader"),
        "librdkafka": [sys.executable, "-c", LIBRDKAFKA_READER],
    }
    port, outputs = free_port(), {}

    def wait_for(records):
        wanted = {value.decode() for value in records.values()}
        for group, output in outputs.items():
            wait_until(lambda output=output: wanted <= set(output.read_text().splitlines()))
            assert wanted <= set(output.read_text().splitlines()), group

    def has_committed(group):
        lines = run_ok("groups", "describe", group, "-b", broker.address)
        return re.search(r"orders 0 1 1 0", lines)

    with contextlib.ExitStack() as stack:
        broker = cluster_member(stack, [*NO_SERVICES, f"--data={tmp_path / 'data'}"], port)
        broker.start()
        kept = write(broker.address, "kept", 1)
        for client, program in programs.items():
            for protocol in ("classic", "consumer"):
                group = f"{client}-{protocol}"
                outputs[group] = tmp_path / group
                command = [*program, broker.address, "orders", group, protocol]
                file = stack.enter_context(outputs[group].open("w"))
                process = stack.enter_context(subprocess.Popen(command, stdout=file))
                stack.callback(process.kill)
        wait_for(kept)
        for group in outputs:
            wait_until(lambda group=group: has_committed(group))
        copy(tmp_path / "data", tmp_path / "backup")
        wait_for(write(broker.address, "lost", 10))
        broker.stop()
        (tmp_path / "data").rename(tmp_path / "damaged")
        assert "Its groups have no members" in copy(tmp_path / "backup", tmp_path / "data")
        # On another port, so that the producer passes the consumers' positions before they return.
        with serving([f"--data={tmp_path / 'data'}"]) as hidden:
            new = write(hidden.address, "new", 15)
        broker.start()
        wait_for(new)


def test_backup_of_the_last_release_is_restored_and_that_release_restores_ours(tmp_path):
    old = old_versions.install(old_versions.last_release())
    with (
        old_versions.importing_from_path(old),
        serving([f"--data={tmp_path / 'data'}"]) as broker,
    ):
        records = write(broker.address, "old", 3)
        copy(tmp_path / "data", tmp_path / "old-backup")
    assert "It is restored" in copy(tmp_path / "old-backup", tmp_path / "restored")
    assert "It is a backup" in copy(tmp_path / "data", tmp_path / "backup")
    with old_versions.importing_from_path(old):
        copy(tmp_path / "backup", tmp_path / "back")
        with serving([f"--data={tmp_path / 'back'}"]) as broker:
            assert read(broker.address) == records


def test_guide_restores_a_cluster_on_postgresql(tmp_path):
    scripts = [text for _, text in code_blocks("docs/guides/backups.md") if "postgres://" in text]
    with start_or_skip(databases.postgres) as server:
        url = new_database(server, "tidings")

        def url_of(name):
            return url.replace("/tidings?", f"/{name}?")

        folders = Path(sys.executable).parent, databases.postgres_bin_folder(), os.environ["PATH"]
        environment = os.environ | {"PATH": os.pathsep.join(map(str, folders))}
        with serving(["--store", url]) as broker:
            records = write(broker.address, "kept", 3) | write(broker.address, "big", 1, 200_000)
            for script in scripts:
                local = re.sub(r"postgres://db/(\w+)", lambda m: f"'{url_of(m[1])}'", script)
                subprocess.run(["sh", "-ec", local], cwd=tmp_path, env=environment, check=True)
        for name in ("restored", "dumped"):
            with serving(["--store", url_of(name)]) as broker:
                assert read(broker.address) == records
                run_ok("topics", "delete", "orders", "--yes", "-b", broker.address)
