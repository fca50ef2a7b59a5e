"""Runs `tidings` on a disk whose main-thread syncs hang once a trigger file exists."""

import runpy
import sys
import threading
from pathlib import Path

import apsw

from tidings.stores import direct_writes

# ruff: noqa: N802 - apsw requires SQLite's method names

TRIGGER = Path(sys.argv.pop(1))
BASE = apsw.vfs_names()[0]


class HangingDisk(apsw.VFS):
    def xOpen(self, name, flags):
        return HangingFile(BASE, name, flags)


class HangingFile(apsw.VFSFile):
    def xSync(self, flags):
        if threading.current_thread() is threading.main_thread() and TRIGGER.exists():
            threading.Event().wait()
        super().xSync(flags)


disk = HangingDisk("hanging disk", BASE, makedefault=True)


def timed(self, write):
    """Treat every write as fast regardless of load, and shorten the timeouts once triggered."""
    self._probation = 0
    if TRIGGER.exists():
        direct_writes.WATCHDOG_INTERVAL_S = 0.01
        direct_writes.TIMEOUT_S = direct_writes.CLOSE_TIMEOUT_S = 0.05
    return write()


direct_writes.DirectWrites.timed = timed
runpy.run_module("tidings", run_name="__main__")
