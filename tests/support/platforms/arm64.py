"""Runs conda-forge's Python for ARM64 under qemu, with Tidings compiled for that processor."""

from pathlib import Path

from tests.programs.sanitizers import compiled_copy
from tests.support.platforms.packages import LOCK, install_packages
from tests.support.servers.dependencies import cached_build, find_program, run

PYTHON = "python3.14"

C_LIBRARY = "/usr/aarch64-linux-gnu"
"""Where Debian's cross compiler has its C library."""

TEST_PACKAGES = ("fastavro", "lz4", "python-snappy", "zstandard")


def arm64_root() -> Path:
    """Return a root folder with Python for ARM64, and with the packages that the tests need.

    Raises:
        Missing: micromamba is not installed, or a registry is unreachable.
    """

    def build(folder: Path) -> None:
        options = ["--yes", "--quiet", "--channel=conda-forge", "--platform=linux-aarch64"]
        run(
            [
                find_program("micromamba"),
                "create",
                *options,
                f"--prefix={folder}/usr",
                "python=3.14",
                "libstdcxx",
            ]
        )
        packages = folder / "usr/lib" / PYTHON / "site-packages"
        install_packages("aarch64-manylinux_2_28", packages, TEST_PACKAGES)

    recipe = [LOCK, Path(__file__), Path(__file__).with_name("packages.py")]
    return cached_build("arm64-python", recipe, build)


def create_python(folder: Path) -> Path:
    """Return a script that runs Python for ARM64, with a compiled copy of Tidings in `folder`.

    Raises:
        Missing: qemu or the cross compiler is not installed, or as for `arm64_root`.
    """
    qemu, compiler = find_program("qemu-aarch64-static"), find_program("aarch64-linux-gnu-gcc")
    root, source = arm64_root(), folder / "src"
    compiled_copy(source, [compiler, "-O2", "-fPIC", "-shared", f"-I{root}/usr/include/{PYTHON}"])
    # The script passes its own name as the program's, so that child processes use qemu too.
    script = folder / "python"
    script.write_text(
        f'#!/bin/sh\nexport PYTHONHOME="{root}/usr"\n'
        f'export PYTHONPATH="${{PYTHONPATH:+$PYTHONPATH:}}{source}"\n'
        f'exec {qemu} -L {C_LIBRARY} -0 "$0" "{root}/usr/bin/{PYTHON}" "$@"\n'
    )
    script.chmod(0o755)
    return script
