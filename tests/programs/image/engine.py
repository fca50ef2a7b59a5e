"""Runs a private Docker engine, for machines without Docker or access to an image registry.

This needs root on Debian, and micromamba for Compose and Python, because Debian's are too old. As a
program, it prints the variables for the clients of an empty engine, and runs that until its input
is closed.
"""

import contextlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from tests import ROOT
from tests.support.servers import dependencies

BASE_IMAGE = "tidings-test-base"

DEFAULT_SOCKET = Path("/var/run/docker.sock")

START_TIMEOUT_S = 60.0

_ENGINE_PACKAGES = (
    *("docker.io", "containerd", "runc", "tini", "debootstrap", "iptables", "libip4tc2"),
    *("libip6tc2", "libxtables12", "libnftnl11", "libnetfilter-conntrack3", "libnfnetlink0"),
)

_BASE_PACKAGES = ("ca-certificates", "gcc", "libc6-dev", "netcat-openbsd", "postgresql")
"""Everything that the Dockerfile and examples/compose.yaml would download."""

_PYTHON = (ROOT / ".python-version").read_text().strip()

_LOCK = ROOT / "requirements" / "tables.lock"

_POSTGRES = Path(__file__).with_name("postgres.Dockerfile")


def machine_has_engine() -> bool:
    """Whether tests can use the machine's engine. Otherwise they start a private engine.

    An address is not enough: GitHub mounts the socket into job containers that have no client.
    """
    has_address = bool(os.environ.get("DOCKER_HOST")) or DEFAULT_SOCKET.exists()
    return has_address and shutil.which("docker") is not None


def prepare() -> tuple[Path, Path]:
    """Return the engine's programs and the base image's archive. This needs the network."""
    programs = _programs()
    base = dependencies.cached_build(
        "docker-base",
        [*_BASE_PACKAGES, _PYTHON, _LOCK],
        lambda folder: _build_base(programs, folder),
    )
    return programs, base / "root.tar"


def _programs() -> Path:
    dependencies.conda_programs("docker-compose")
    return dependencies.cached_build("docker-engine", _ENGINE_PACKAGES, _unpack_engine)


def unpack_packages(packages: Sequence[str], folder: Path) -> None:
    """Download Debian packages into a folder, without installing them."""
    dependencies.run([dependencies.find_program("apt-get"), "download", *packages], folder)
    for package in folder.glob("*.deb"):
        dependencies.run(["dpkg", "--extract", str(package), str(folder)])
        package.unlink()


def _unpack_engine(folder: Path) -> None:
    unpack_packages(_ENGINE_PACKAGES, folder)
    (folder / "usr/sbin/iptables").symlink_to("xtables-legacy-multi")


def _build_base(programs: Path, folder: Path) -> None:
    root = folder / "root"
    query = ["apt-get", "indextargets", "--format", "$(CODENAME) $(REPO_URI)", "Label: Debian"]
    release, mirror = min(subprocess.check_output(query, text=True).splitlines()).split()
    dependencies.run(
        [
            *("env", f"DEBOOTSTRAP_DIR={programs}/usr/share/debootstrap"),
            *(f"{programs}/usr/sbin/debootstrap", "--variant=minbase"),
            *(f"--include={','.join(_BASE_PACKAGES)}", release, str(root), mirror),
        ]
    )
    # With no sources, `apt-get install` succeeds offline for packages that are already installed.
    (root / "etc/apt/sources.list").write_text("")
    # The official images also have their Python in /usr/local.
    shutil.rmtree(root / "usr/local")
    dependencies.run(
        [
            *("micromamba", "create", "--yes", "--quiet", "--channel=conda-forge", "--copy"),
            *(f"--prefix={root}/usr/local", "--relocate-prefix=/usr/local"),
            *(f"python={_PYTHON}", "pip"),
        ]
    )
    download = [
        "download",
        "--only-binary=:all:",
        f"--python-version={_PYTHON}",
        "--require-hashes",
    ]
    dependencies.run([sys.executable, "-m", "pip", *download, f"-r{_LOCK}", f"-d{root}/wheelhouse"])
    (root / "etc/pip.conf").write_text("[global]\nno-index = true\nfind-links = /wheelhouse\n")
    dependencies.run(["tar", "-cf", "root.tar", "--remove-files", "-C", "root", "."], folder)


@contextlib.contextmanager
def private_engine(programs: Path, base: Path | None) -> Iterator[dict[str, str]]:
    """Run an engine until the block ends, and yield the environment for its clients.

    The process must be in network and mount namespaces of its own. With a `base`, the engine keeps
    its images in the cache, so that the next build is faster.
    """
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    # The engine and containerd write to fixed paths. Keep those changes in this namespace.
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", "/run"], check=True)
    for directory in ("/etc", "/opt"):
        make_private(directory)
    with tempfile.TemporaryDirectory() as folder:
        compose = dependencies.conda_programs("docker-compose")
        environment = os.environ | {
            "DOCKER_HOST": f"unix://{folder}/docker.sock",
            "DOCKER_CONFIG": folder,
            "PATH": f"{programs}/usr/bin:{programs}/usr/sbin:{compose}:{os.environ['PATH']}",
        }
        command = [
            *("dockerd", f"--host={environment['DOCKER_HOST']}", f"--pidfile={folder}/pid"),
            # Its state has mounts that outlive it, so it stays in the private /run.
            *(
                f"--data-root={base.parent if base else '/run/data'}/engine",
                "--exec-root=/run/engine",
            ),
            *("--default-ulimit=nofile=4096:4096", "--log-level=error"),
        ]
        log = None if base else subprocess.DEVNULL  # It has several lines for each container.
        with subprocess.Popen(
            command, env=environment | library_paths(programs), stderr=log
        ) as engine:
            try:
                _wait_for(engine, environment)
                if base:
                    _add_images(base, environment)
                yield environment
            finally:
                engine.terminate()


def make_private(directory: str) -> None:
    """Keep this mount namespace's changes to a directory in its private /run."""
    layers = Path("/run/layers", directory.lstrip("/"))
    for layer in ("upper", "work"):
        (layers / layer).mkdir(parents=True)
    options = f"lowerdir={directory},upperdir={layers}/upper,workdir={layers}/work"
    subprocess.run(["mount", "-t", "overlay", "-o", options, "overlay", directory], check=True)


def library_paths(programs: Path) -> dict[str, str]:
    """Return the variables with which iptables finds its libraries."""
    libraries = next(programs.glob("usr/lib/*/xtables"))
    return {"LD_LIBRARY_PATH": str(libraries.parent), "XTABLES_LIBDIR": str(libraries)}


def succeeds(environment: dict[str, str], *command: str) -> bool:
    """Run a command silently, and return whether its exit status is 0."""
    return not subprocess.run(command, env=environment, capture_output=True, check=False).returncode


def _wait_for(engine: subprocess.Popen[bytes], environment: dict[str, str]) -> None:
    deadline_s = time.perf_counter() + START_TIMEOUT_S
    while not succeeds(environment, "docker", "version"):
        if engine.poll() is not None or time.perf_counter() > deadline_s:
            raise dependencies.Missing("the Docker engine did not start")
        time.sleep(0.2)


def _add_images(base: Path, environment: dict[str, str]) -> None:
    if not succeeds(environment, "docker", "image", "inspect", BASE_IMAGE):
        subprocess.run(["docker", "import", str(base), BASE_IMAGE], env=environment, check=True)
    # Tag our substitute with the name that examples/compose.yaml uses. No other engine sees it.
    build = ["docker", "build", "--quiet", "--tag=postgres:19", "-"]
    subprocess.run(build, input=_POSTGRES.read_bytes(), env=environment, check=True)


def main() -> None:
    programs = _programs()
    if "--isolated" not in sys.argv:
        sys.exit(subprocess.call(["unshare", "--net", "--mount", *sys.orig_argv, "--isolated"]))
    with private_engine(programs, None) as environment:
        names = "DOCKER_HOST", "DOCKER_CONFIG", "PATH"
        print(json.dumps({name: environment[name] for name in names}), flush=True)  # noqa: T201
        sys.stdin.read()


if __name__ == "__main__":
    main()
