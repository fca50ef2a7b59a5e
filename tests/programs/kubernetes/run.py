"""Builds the image, and runs the checks in this folder on a private Kubernetes node.

    python -m tests.programs.kubernetes.run [PYTEST_OPTIONS]

This needs root on Debian, and micromamba. Everything runs in new network, mount and process
namespaces.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path

from tests import ROOT
from tests.programs.image import engine
from tests.programs.kubernetes import clients, node
from tests.support.servers import dependencies
from tests.support.servers.hosts import in_namespaces

IS_ISOLATED = "TIDINGS_KUBERNETES_IS_ISOLATED"


def main(*options: str) -> int:
    """Return the exit status of the checks."""
    # The new namespace has no network, so fetch everything first.
    programs, base = engine.prepare()
    tools = node.prepare(programs)
    for version in clients.KAFKA_VERSIONS:
        clients.class_path(version)
    if IS_ISOLATED not in os.environ:
        return subprocess.call(in_namespaces(sys.orig_argv), env=os.environ | {IS_ISOLATED: "true"})
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        with engine.private_engine(programs, base) as environment:
            _build_images(folder, environment)
        with node.running_node(tools, folder, folder / "images.tar") as environment:
            pytest = [sys.executable, "-m", "pytest", "-o", "python_files=*_checks.py"]
            command = [*pytest, str(Path(__file__).parent), *options]
            return subprocess.call(command, cwd=ROOT, env=environment)


def _build_images(folder: Path, environment: dict[str, str]) -> None:
    def docker(*arguments: str) -> None:
        subprocess.run(["docker", *arguments], cwd=ROOT, env=environment, check=True)

    bases = [f"--build-arg={name}_IMAGE={engine.BASE_IMAGE}" for name in ("BUILD", "BASE")]
    docker("build", "--quiet", "--file=examples/Dockerfile", *bases, f"--tag={node.IMAGE}", ".")
    source = str(Path(__file__).with_name("pause.c"))
    dependencies.run(["cc", "-std=gnu2x", "-static", "-o", "pause", source], folder)
    dependencies.run(["tar", "-cf", "pause.tar", "pause"], folder)
    docker("import", '--change=ENTRYPOINT ["/pause"]', f"{folder}/pause.tar", node.PAUSE_IMAGE)
    docker("save", f"--output={folder}/images.tar", node.IMAGE, node.PAUSE_IMAGE)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
