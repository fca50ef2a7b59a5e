"""Runs the design named in the first argument, and exits if it imports anything after `init_ok`."""

import os
import sys
from typing import NoReturn

from tidings.challenge.node import launch, stdio


class ImportBlocker:
    """A meta path finder that exits the process on any import."""

    def find_spec(self, name: str, path: object, target: object = None) -> NoReturn:
        del path, target
        sys.stderr.write(f"imported {name} after init_ok\n")
        sys.stderr.flush()
        os._exit(3)


class Output(stdio.Output):
    def write(self, line: bytes, until_s: float) -> None:
        super().write(line, until_s)
        if b'"init_ok"' in line:
            sys.meta_path.insert(0, ImportBlocker())


stdio.Output = Output  # type: ignore[misc]
launch.main()
