"""Backs up a cluster under load with `tidings copy`, and restores it into new stores."""

import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from tests.programs.chaos.clients import ClientContext
from tests.programs.chaos.cluster_reads import missing, read_all_topics
from tests.programs.chaos.cluster_servers import Cluster, etcd_url
from tests.programs.chaos.history import Recorder
from tests.programs.chaos.upkeep import Records, check_replay
from tests.support.cluster.operator import serving, tidings
from tests.support.servers import databases
from tidings.challenge.checker.history import Event

RESTORED = "restored"
"""The zone of the restored cluster's broker, and the suffix of its journal's name."""

COMMAND_TIMEOUT_S = 900
"""A safety timeout for a command that reads an hour's records, while the clients keep writing."""


class Backup(NamedTuple):
    """A backup, and what was acknowledged before it began."""

    folder: str
    history: Sequence[Event]
    records: Records


def back_up(servers: Cluster, folder: Path, recorder: Recorder, records: Records) -> Backup:
    """Verify and copy the stores of running brokers."""
    backup = Backup(str(folder), recorder.events(), dict(records))
    order, blobs = etcd_url(servers.order), databases.s3_url(servers.blobs.address)
    source = "--from", order, "--from-blobs", blobs
    _run(recorder, "copy", "--keep-source", *source, "--to", backup.folder)
    _run(recorder, "verify", "--order", order, "--blobs", blobs)
    return backup


def check_restore(servers: Cluster, backup: Backup, context: ClientContext) -> None:
    """Restore a backup, and report the records that a broker on it does not return."""
    recorder = context.recorder
    with databases.s3() as s3:
        order, blobs = f"{etcd_url(servers.order)}-{RESTORED}", databases.s3_url(s3.address)
        destination = "--to", order, "--to-blobs", blobs
        if not _run(recorder, "copy", "--keep-source", "--from", backup.folder, *destination):
            return
        stores = "--order", order, "--blobs", blobs
        with serving([*stores, "--rack", RESTORED]) as broker:
            check_replay(context._replace(address=broker.address), RESTORED, backup.records)
            for text in missing(backup.history, read_all_topics(broker.address)):
                recorder.report_violation(f"the restored cluster {text}")
        _run(recorder, "verify", *stores)


def _run(recorder: Recorder, *arguments: str) -> bool:
    try:
        status, output = tidings(*arguments, timeout_s=COMMAND_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        # The history of the run must still be checked.
        status, output = 1, f"it did not end within {COMMAND_TIMEOUT_S} s"
    if status:
        recorder.report_violation(f"tidings {' '.join(arguments)} failed: {output}")
    return not status
