"""Builds the image, and runs the checks in this folder on a real Docker engine.

    python -m tests.programs.image.run IMAGE [PYTEST_OPTIONS]

If the machine has no engine, a private one runs in new network and mount namespaces.
"""

import os
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from tests import ROOT
from tests.programs.image import engine, shop_checks
from tests.support.servers import dependencies

IS_ISOLATED = "TIDINGS_IMAGE_IS_ISOLATED"


def main(image: str, *options: str) -> int:
    """Return the exit status of the checks."""
    with any_engine(_fetch_clients) as (base, environment):
        bases = [f"--build-arg={name}_IMAGE={base}" for name in ("BUILD", "BASE") if base]
        return _build_and_check(image, bases, options, environment)


@contextmanager
def any_engine(fetch: Callable[[], object]) -> Iterator[tuple[str, Mapping[str, str]]]:
    """Yield the base image of a private engine, if one is needed, and the clients' environment.

    For a private engine, this program starts again in namespaces without a network, after `fetch`.
    """
    if engine.machine_has_engine():
        yield "", os.environ
        return
    programs, base = engine.prepare()
    if IS_ISOLATED not in os.environ:
        fetch()
        isolated = ["unshare", "--net", "--mount", *sys.orig_argv]
        sys.exit(subprocess.call(isolated, env=os.environ | {IS_ISOLATED: "true"}))
    with engine.private_engine(programs, base) as environment:
        yield engine.BASE_IMAGE, environment


def _fetch_clients() -> None:
    dependencies.testcontainers_programs()
    dependencies.load_generator()
    dependencies.kafka_jars()
    shop_checks.programs()


def _build_and_check(
    image: str, arguments: Sequence[str], options: Sequence[str], environment: Mapping[str, str]
) -> int:
    build = ["docker", "build", "--file=examples/Dockerfile", "--build-arg=TABLES=true"]
    subprocess.run(
        [*build, *arguments, f"--tag={image}", "."], cwd=ROOT, env=environment, check=True
    )
    pytest = [sys.executable, "-m", "pytest", "-o", "python_files=*_checks.py"]
    command = [*pytest, str(Path(__file__).parent), *options]
    return subprocess.call(command, cwd=ROOT, env={**environment, "TIDINGS_IMAGE": image})


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
