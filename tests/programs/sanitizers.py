"""Run the property tests of the compiled modules under ASan and UBSan.

The modules are compiled into a copy of the package, so the checkout keeps its own. This needs GCC
on Linux. Arguments replace the default tests.
"""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from hatch_build import BUILT, SHARED, build, default_compiler

ROOT = Path(__file__).parents[2]

TESTS = {
    "output": ["tests/compiled"],
    "walk": ["tests/protocol/batches/test_walk.py"],
    "columns": ["tests/protocol/batches/test_records.py"],
    "stamping": ["tests/protocol/batches/test_stamping.py"],
    "partitioning": ["tests/protocol/batches/test_partitioning.py"],
    "keys": ["tests/topics/test_compaction_keys.py"],
    "arrow_buffers": ["tests/data/columns/test_batches.py"],
    "line_splitting": ["tests/inputs/test_line_splitting.py"],
    "objects": ["tests/inputs/rows/test_objects.py"],
    "appends": ["tests/core/test_appends.py"],
    "partition": ["tests/core/test_partition.py"],
    "producers": ["tests/core/test_producers.py"],
    "joined_entries": ["tests/engine/read/test_joining.py"],
    "produce_codec": ["tests/kafka/handlers/test_produce_codec.py"],
    "produce_response": ["tests/protocol/wire/test_response_encoders.py"],
    "_ranges": ["tests/stores/files/test_ranges.py"],
    "_wire": ["tests/data/columns/registered/test_bulk.py"],
}
"""The tests of each module. A module without an entry is an error."""

FLAGS = ["-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]

# A module that fails to load would only make its tests fall back to Python.
IMPORT_CHECK = """
import importlib, os, sys
for name in sys.argv[1:]:
    file = importlib.import_module(name).__spec__.origin
    assert file.startswith(os.environ["PYTHONPATH"]) and file.endswith(".so"), file
"""


def library(name: str) -> str:
    return subprocess.check_output(["gcc", f"-print-file-name={name}"], text=True).strip()


def compiled_copy(folder: Path, compiler: list[str]) -> list[str]:
    """Copy the source into a folder and compile it there. Return the names of the modules."""
    ignored = shutil.ignore_patterns(Path(BUILT).name)
    shutil.copytree(ROOT / "src", folder, ignore=ignored, dirs_exist_ok=True)
    built = folder / "tidings" / BUILT
    build(folder / "tidings", built, compiler)
    return sorted({file.name.removesuffix(".abi3.so") for file in built.glob("*.so")} - {SHARED})


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="tidings-sanitizers-") as folder:
        names = compiled_copy(Path(folder), [*default_compiler(), *FLAGS])
        tests = [test for name in names for test in TESTS[name.rpartition(".")[2]]]
        environment = os.environ | {
            "PYTHONPATH": folder,
            # AddressSanitizer must find the C++ library at once, to pass on Arrow's exceptions.
            "LD_PRELOAD": f"{library('libasan.so')} {library('libstdc++.so.6')}",
            # Python does not free everything at exit.
            "ASAN_OPTIONS": "detect_leaks=0",
            "UBSAN_OPTIONS": "print_stacktrace=1",
            # Their own allocators would hide the ends of buffers.
            "PYTHONMALLOC": "malloc",
            "ARROW_DEFAULT_MEMORY_POOL": "system",
        }
        subprocess.run([sys.executable, "-c", IMPORT_CHECK, *names], env=environment, check=True)
        # Capturing the file descriptors would swallow a sanitizer's report.
        command = [sys.executable, "-m", "pytest", "-q", "--capture=sys", "-m", "not real"]
        return subprocess.call([*command, *(sys.argv[1:] or tests)], cwd=ROOT, env=environment)


if __name__ == "__main__":
    sys.exit(main())
