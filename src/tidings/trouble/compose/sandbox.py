"""Owns a command's containers, networks, volumes and images, and removes abandoned ones too.

Every resource has the project's label, and the names of images begin with the project's name. The
first container, the *lease*, runs for as long as our pipe to it is open. A project whose lease has
ended is abandoned, whichever machine or user has started it.
"""

import io
import json
import re
import secrets
import shutil
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from importlib.resources import files
from pathlib import Path

from tidings.trouble.compose.engine import (
    BUILD_TIMEOUT_S,
    DOCKER,
    EngineError,
    docker,
    succeeds,
)
from tidings.trouble.compose.isolation import LABEL

PYTHON_IMAGE = "python:3.14-alpine"
"""Runs the helpers if the engine cannot run this machine's Python, as on macOS."""

_FOLDER_LABEL = "tidings.folder"

_PROJECT = re.compile("tidings-[0-9a-f]{10}")

_PYTHON_PATHS = ("/usr", "/lib", "/lib64", "/etc/ld.so.cache", "/nix/store")


def mount_option(kind: str, source: object, target: str, *, is_read_only: bool = False) -> str:
    """Return the option for a mount. Unlike --volume, it never creates a missing source."""
    fields = [f"type={kind}", f"source={source}", f"target={target}"]
    if is_read_only:
        fields.append("readonly")
    return "--mount=" + ",".join('"' + field.replace('"', '""') + '"' for field in fields)


class Mirror:
    """A running container of the helper `mirror`."""

    def __init__(self, container: str) -> None:
        """Start the lease container.

        Raises:
            EngineError: It cannot run.
        """
        self._process = subprocess.Popen(  # noqa: S603 -- our own container
            [DOCKER, "start", "--attach", "--interactive", container],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        if problem := self._answer():
            self.close()
            raise EngineError(
                f"a helper container did not start: {problem}. "
                "Check that `docker run` works, and try again."
            )

    def copy(self, source: str, target: str, skipped: str = "") -> str:
        """Mirror a path in the container, or empty `target`; return an error, if any."""
        assert self._process.stdin is not None, "the stream is a pipe"
        with suppress(OSError):  # The answer reports it.
            self._process.stdin.write(json.dumps([source, target, skipped]).encode() + b"\n")
            self._process.stdin.flush()
        return self._answer()

    def _answer(self) -> str:
        assert self._process.stdout is not None, "the stream is a pipe"
        line = self._process.stdout.readline() or b"the helper container has exited"
        return line.decode(errors="replace").strip()

    def close(self) -> None:
        """Close the pipes, which ends the container."""
        with suppress(OSError), self._process:
            self._process.kill()


class Sandbox:
    """A private project in the engine, and a private folder. Call `close` in the end."""

    def __init__(self) -> None:
        self.project = f"tidings-{secrets.token_hex(5)}"
        self.folder = Path(tempfile.gettempdir(), self.project).resolve()
        self.folder.mkdir(mode=0o700)
        self._label = f"--label={LABEL}={self.project}"
        self._python: Sequence[str] = ()
        self._mirrors: list[Mirror] = []
        self._is_open = False

    def open(self) -> list[str]:
        """Take the lease, and remove abandoned projects; return their names.

        Raises:
            InvalidRequest: The engine does not run, or cannot run the helpers.
        """
        try:
            docker("version")
        except EngineError as error:
            raise error.with_advice("--compose needs a running Docker engine.") from error
        self._is_open = True
        if not self._lease_with_own_python():
            if not succeeds("image", "inspect", PYTHON_IMAGE):
                docker("pull", PYTHON_IMAGE, timeout_s=BUILD_TIMEOUT_S)
            self._python = ["--entrypoint=python3", "--user=0", "--no-healthcheck", PYTHON_IMAGE]
            self._lease()
        abandoned = _abandoned()
        for project in abandoned:
            self._remove(project)
        return abandoned

    def _lease_with_own_python(self) -> bool:
        """Try to run the helpers in an empty image with this process's Python mounted into it.

        That avoids downloading an image. Return whether it worked.
        """
        if sys.platform != "linux":
            return False
        else:  # noqa: RET505 -- so that both branches are type-checked
            image, archive = f"{self.project}-helper", io.BytesIO()
            tarfile.open(fileobj=archive, mode="w").close()
            program = Path(sys.executable).resolve()
            # pyenv and uv may name an installation by a symbolic link.
            prefix = Path(sys.base_prefix).resolve()
            paths = dict.fromkeys((*_PYTHON_PATHS, str(prefix), str(program)))
            self._python = [
                *(
                    mount_option("bind", path, path, is_read_only=True)
                    for path in paths
                    if Path(path).exists() and paths.keys().isdisjoint(map(str, Path(path).parents))
                ),
                image,
                str(program),
            ]
            try:
                docker("import", "-", image, stdin=archive.getvalue())
                self._lease()
            except EngineError:
                succeeds("rm", "--force", self.project)
                return False
            return True

    def _lease(self) -> None:
        self.start_mirror(self.project, [f"--label={_FOLDER_LABEL}={self.folder}"])

    def create_helper(self, name: str, program: str, options: Sequence[str]) -> None:
        """Create a container that runs a module of `helpers` until its standard input is closed."""
        source = (files(__package__) / "helpers" / f"{program}.py").read_text(encoding="utf-8")
        docker(
            *("create", "--interactive", f"--name={name}", self._label, "--log-driver=none"),
            *("--security-opt=label=disable", *options, *self._python, "-I", "-S", "-B"),
            *("-c", source),
        )

    def start_mirror(self, name: str, options: Sequence[str]) -> Mirror:
        """Start the helper `mirror`, with the mounts in `options`."""
        self.create_helper(name, "mirror", ["--network=none", *options])
        self._mirrors.append(Mirror(name))
        return self._mirrors[-1]

    def create_networks(self, networks: Mapping[str, bool]) -> None:
        """Create networks. `networks` maps each name to whether that network is internal."""
        for name, is_internal in networks.items():
            docker("network", "create", self._label, *(["--internal"] if is_internal else []), name)

    def create_volumes(self, names: Iterable[str]) -> None:
        """Create volumes, unless they exist."""
        for name in names:
            docker("volume", "create", self._label, name)

    def close(self) -> None:
        """Remove everything. The next command removes whatever the engine refuses to remove."""
        try:
            if self._is_open:
                self._remove(self.project)
        finally:
            for mirror in self._mirrors:
                mirror.close()
            shutil.rmtree(self.folder, ignore_errors=True)

    def _remove(self, project: str) -> None:
        with suppress(EngineError):
            containers = _listed("ps", "--all", project=project, field=".Names")
            _remove_all(["rm", "--force", "--volumes"], [n for n in containers if n != project])
            for kind in ("network", "volume"):
                _remove_all([kind, "rm"], _listed(kind, "ls", project=project, field=".Name"))
            field = f'.Label "{_FOLDER_LABEL}"'
            for folder in map(Path, _listed("ps", "--all", project=project, field=field)):
                if folder.name == project:
                    self._remove_folder(folder)
            query = [f"--filter=reference={project}-*", "--format={{.Repository}}"]
            images = docker("images", *query).split()
            _remove_all(["rmi"], [name for name in images if not name.endswith("-helper")])
            succeeds("rm", "--force", "--volumes", project)
            _remove_all(["rmi"], [name for name in images if name.endswith("-helper")])

    def _remove_folder(self, folder: Path) -> None:
        shutil.rmtree(folder, ignore_errors=True)
        if folder.is_dir() and not folder.is_symlink():  # Containers write as other users.
            name = f"{self.project}-remover"
            with suppress(EngineError):
                self.start_mirror(name, [mount_option("bind", folder, "/folder")]).copy(
                    "", "/folder"
                )
            succeeds("rm", "--force", "--volumes", name)
            shutil.rmtree(folder, ignore_errors=True)


def _listed(*command: str, project: str = "", field: str) -> list[str]:
    label = f"{LABEL}={project}" if project else LABEL
    output = docker(*command, f"--filter=label={label}", f"--format={{{{{field}}}}}")
    return list(filter(None, output.splitlines()))


def _remove_all(command: Sequence[str], names: Sequence[str]) -> None:
    if names:
        succeeds(*command, *names)


def _abandoned() -> list[str]:
    field = f'.Label "{LABEL}"'
    listings = (("ps", "--all"), ("network", "ls"), ("volume", "ls"))
    projects = dict.fromkeys(name for words in listings for name in _listed(*words, field=field))
    # Leases are listed last, since they precede everything else of their project.
    states = [f"--filter=status={state}" for state in ("created", "running", "paused")]
    leases = _listed("ps", "--all", *states, field=".Names")
    return [name for name in projects if _PROJECT.fullmatch(name) and name not in leases]
