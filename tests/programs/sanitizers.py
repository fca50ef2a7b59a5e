"""Run the property tests of the C modules under AddressSanitizer and UndefinedBehaviorSanitizer.

The modules are compiled into a copy of the package, so the checkout keeps its own. This needs GCC
on Linux. Arguments replace the default tests.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path

ROOT = Path(__file__).parents[2]

TESTS = {
    "_walk": [
        "tests/protocol/batches",
        "tests/topics/test_compaction_keys.py",
        "tests/data/columns/test_batches.py",
    ],
    "_fold": ["tests/core/test_append_fast_path.py"],
    "_joining": ["tests/engine/read/test_joining.py"],
    "_produce": ["tests/kafka/handlers/test_produce_codec.py"],
    "_ranges": ["tests/stores/files/test_ranges.py"],
    "_wire": ["tests/data/columns/registered/test_bulk.py"],
}
"""The tests of each module. A module without an entry is an error."""

FLAGS = ["-O1", "-g", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"]

# A module that fails to load would only make its tests fall back to Python.
IMPORT_CHECK = """
import importlib, os, sys
for name in sys.argv[1:]:
    assert importlib.import_module(name).__file__.startswith(os.environ["PYTHONPATH"]), name
"""


def library(name: str) -> str:
    return subprocess.check_output(["gcc", f"-print-file-name={name}"], text=True).strip()


def main() -> int:
    with tempfile.TemporaryDirectory(prefix="tidings-sanitizers-") as folder:
        shutil.copytree(
            ROOT / "src", folder, ignore=shutil.ignore_patterns("*.so"), dirs_exist_ok=True
        )
        sources = sorted(Path(folder).rglob("*.c"))
        tests = [test for source in sources for test in TESTS[source.stem]]
        for source in sources:
            include, module = f"-I{sysconfig.get_path('include')}", source.with_suffix(".so")
            subprocess.run(
                ["gcc", *FLAGS, include, "-fPIC", "-shared", source, "-o", module], check=True
            )
        names = [".".join(source.relative_to(folder).with_suffix("").parts) for source in sources]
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
