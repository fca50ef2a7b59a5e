"""Shows whether a disk stalls without any broker: `python benchmarks/disk_stalls.py [FOLDER]`.

Each round syncs one small file about 1,000 times a second, and reports the slowest sync. Before
it, another file may have been written and synced, or also deleted.
"""

import argparse
import os
import time
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory

ROUNDS = 8
ROUND_S = 1.5
PAUSE_S = 0.0007
BULK_MEGABYTES = 300


def slowest_sync_ms(path: Path) -> float:
    """Overwrite and sync a file for one round."""
    slowest_s, deadline_s = 0.0, time.perf_counter() + ROUND_S
    with path.open("r+b", buffering=0) as file:
        while (started_s := time.perf_counter()) < deadline_s:
            os.pwrite(file.fileno(), bytes(8192), 0)
            os.fdatasync(file)
            slowest_s = max(slowest_s, time.perf_counter() - started_s)
            time.sleep(PAUSE_S)
    return 1000 * slowest_s


def main() -> None:
    """Print the slowest sync of each round."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", nargs="?", help="a folder on the disk")
    data = Random(1).randbytes(10**6) * BULK_MEGABYTES
    with TemporaryDirectory(dir=parser.parse_args().folder) as folder:
        small = Path(folder, "small")
        small.touch()
        for before in ("nothing", "a bulk write", "a deletion"):
            figures = []
            for number in range(ROUNDS):
                bulk = Path(folder, str(number))
                if before == "a bulk write":
                    bulk.write_bytes(data)
                elif before == "a deletion":
                    bulk.unlink()
                os.sync()
                figures.append(f"{slowest_sync_ms(small):.0f}")
            print(f"after {before}: {', '.join(figures)} ms", flush=True)


if __name__ == "__main__":
    main()
