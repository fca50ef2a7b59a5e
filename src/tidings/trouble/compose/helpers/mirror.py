"""Makes one file tree equal to another, with owners and modes. Unchanged files are not copied.

When run as a program, this module reads the arguments for `mirror` as lines of JSON. It answers
each with an error message, or with an empty line. It runs as root in a container, because the files
belong to the users of other containers.
"""

import json
import os
import shutil
import stat
import sys
from contextlib import suppress
from pathlib import Path

COPIED_BYTES_MAX = 4 * 1024**3


def mirror(source: Path, target: Path, skipped: str = "", bytes_max: int = COPIED_BYTES_MAX) -> int:
    """Make `target` a copy of `source`, and return the number of bytes copied.

    Sockets, devices and files with the name `skipped` are not copied.

    Raises:
        OSError: A file cannot be copied, or more than `bytes_max` would be.
    """
    wanted = source.lstat()
    present = target.lstat() if os.path.lexists(target) else None
    copied = 0
    if stat.S_ISDIR(wanted.st_mode):
        if present is None or not stat.S_ISDIR(present.st_mode):
            _remove(target)
            target.mkdir(parents=True)
        names = {path.name for path in source.iterdir()} - {skipped}
        for path in list(target.iterdir()):
            if path.name not in names:
                _remove(path)
        for name in names:
            copied += mirror(source / name, target / name, skipped, bytes_max - copied)
    elif present is not None and _signature(present) == _signature(wanted):
        return 0
    else:
        _remove(target)
        if stat.S_ISLNK(wanted.st_mode):
            target.symlink_to(source.readlink())
        elif not stat.S_ISREG(wanted.st_mode):
            return 0
        elif (copied := wanted.st_size) > bytes_max:
            raise OSError(f"it is too large (limit: {COPIED_BYTES_MAX // 1024**3} GiB)")
        else:
            shutil.copyfile(source, target)
    _copy_attributes(wanted, target)
    return copied


def _signature(status: os.stat_result) -> tuple[int, ...]:
    return status.st_mode, status.st_uid, status.st_gid, status.st_size, status.st_mtime_ns


def _copy_attributes(wanted: os.stat_result, target: Path) -> None:
    if sys.platform != "win32":
        with suppress(OSError):  # A rootless engine cannot give a file to every user.
            os.lchown(target, wanted.st_uid, wanted.st_gid)
    if not stat.S_ISLNK(wanted.st_mode):
        target.chmod(stat.S_IMODE(wanted.st_mode))
    os.utime(target, ns=(wanted.st_atime_ns, wanted.st_mtime_ns), follow_symlinks=False)


def _remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def main() -> None:
    """Answer requests until the input ends. A request without a source empties the target."""
    print(flush=True)  # noqa: T201 -- the sign that the program has started
    for line in sys.stdin:
        source, target, skipped = json.loads(line)
        problem = ""
        try:
            if source:
                mirror(Path(source), Path(target), skipped)
            else:
                for path in list(Path(target).iterdir()):
                    _remove(path)
        except (OSError, RecursionError) as error:
            problem = ascii(str(error))[1:-1]
        print(problem, flush=True)  # noqa: T201


if __name__ == "__main__":
    main()
