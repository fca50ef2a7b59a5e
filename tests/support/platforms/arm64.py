"""Runs Debian's Python for ARM64 under qemu, with the C modules compiled for that processor."""

import os
import shutil
from pathlib import Path

from tests.programs.sanitizers import compiled_copy
from tests.support.platforms.packages import LOCK, install_packages
from tests.support.servers.dependencies import cached_build, find_program, run

DEBIAN_PACKAGES = ("python3.11-minimal", "libpython3.11-dev", "libstdc++6")

TEST_PACKAGES = ("fastavro", "lz4", "python-snappy", "zstandard")


def arm64_root() -> Path:
    """Return a root folder with Python for ARM64, and with the packages that the tests need.

    Raises:
        Missing: This is not Debian 12, or a registry is unreachable.
    """

    def build(folder: Path) -> None:
        # apt gets private lists and a private cache, so that the machine stays as it is.
        apt = folder / "apt"
        for name in ("lists/partial", "archives/partial"):
            (apt / name).mkdir(parents=True)
        (apt / "status").touch()
        settings = [
            "APT::Architecture=arm64",
            "APT::Architectures=arm64",
            "APT::Sandbox::User=root",
        ]
        settings += [f"Dir::State={apt}", f"Dir::State::status={apt}/status", f"Dir::Cache={apt}"]
        command = [find_program("apt-get"), "-qq", *(f"--option={line}" for line in settings)]
        run([*command, "update"])
        run([*command, "install", "--download-only", "--no-install-recommends", *DEBIAN_PACKAGES])
        for package in apt.glob("archives/*.deb"):
            run(["dpkg-deb", "--extract", str(package), str(folder)])
        shutil.rmtree(apt)
        packages = folder / "usr/lib/python3/dist-packages"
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
    headers = [f"-I{root}/usr/include/python3.11", "-idirafter", f"{root}/usr/include"]
    compiled_copy(source, [compiler, "-O2", "-fPIC", "-shared", *headers])
    # The script passes its own name as the program's, so that child processes use qemu too.
    script = folder / "python"
    script.write_text(
        f'#!/bin/sh\nexport PYTHONHOME="{root}/usr" PYTHONPATH="{source}{os.pathsep}$PYTHONPATH"\n'
        f'exec {qemu} -L "{root}" -0 "$0" "{root}/usr/bin/python3.11" "$@"\n'
    )
    script.chmod(0o755)
    return script
