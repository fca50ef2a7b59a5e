"""Prepares a process that was started by a supervisor or in a container."""

import os
import signal
import sys
from types import FrameType
from typing import NoReturn

_STANDARD_STREAMS = (("stdin", "r"), ("stdout", "w"), ("stderr", "w"))
"""The standard streams, in file descriptor order."""

_TERMINATED = 128 + signal.SIGTERM
"""The exit status that a shell reports for a process terminated by SIGTERM."""


def prepare_process() -> None:
    """Reopen closed standard streams, and make SIGTERM terminate the process in a container."""
    _open_closed_streams()
    # The kernel drops a signal sent to PID 1 unless the process has a handler for it.
    if os.getpid() == 1 and signal.getsignal(signal.SIGTERM) is signal.SIG_DFL:
        signal.signal(signal.SIGTERM, _exit)


def _open_closed_streams() -> None:
    """Open the null device in place of each closed standard stream.

    Otherwise the next file or socket gets the stream's descriptor and receives the output, and
    libuv aborts the process on closing that descriptor.
    """
    while (file := os.open(os.devnull, os.O_RDWR)) < len(_STANDARD_STREAMS):
        os.set_inheritable(file, True)  # noqa: FBT003 -- it takes no name
    os.close(file)
    for descriptor, (name, mode) in enumerate(_STANDARD_STREAMS):
        if getattr(sys, name) is None:
            setattr(sys, name, os.fdopen(descriptor, mode, closefd=False))


def _exit(_number: int, _frame: FrameType | None) -> NoReturn:
    sys.exit(_TERMINATED)
