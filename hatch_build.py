"""Hatchling's hooks: one compiles the extension modules, and one adapts the README's links.

Without a compiler, the same sources run as Python. `TIDINGS_EXTENSIONS=no` builds a
pure-Python wheel, and `TIDINGS_EXTENSIONS=yes` makes a failed compilation an error.
`TIDINGS_SOURCE_URL` is the URL below which the files of this version can be browsed.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from zlib import crc32

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.tags import sys_tags

BUILT = "compiled/built"
"""The folder of the compiled modules in the package."""

SHARED = "tidings.compiled._cython"
"""The module with the helpers of Cython, which the others would otherwise each contain."""

DIRECTIVES = {
    "annotation_typing": False,  # The annotations are for mypy, and the C types are in the .pxd.
    "infer_types": True,
    "overflowcheck": True,  # An integer that outgrows its C type raises an error.
    "boundscheck": True,
    "wraparound": False,
    "initializedcheck": False,
    "auto_pickle": False,
    "binding": False,
}

LIMITED_API = "0x030B0000"
"""With the limited API, one wheel serves all versions of Python.

From its version 3.12, each change of a reference count is a call, which costs a tenth of the time.
"""

REASON_LENGTH_MAX = 2000

_RELATIVE_LINK = re.compile(r"(?P<image>!?)\[(?P<text>[^\]]*)\]\((?!\w+:|#)(?P<path>[^)\s]+)\)")


class ReadmeHook(MetadataHookInterface):
    """Provides the package description. Relative links would break on a package index."""

    def update(self, metadata: dict[str, Any]) -> None:
        """Make the links absolute, or reduce them to their text if there is no source URL."""
        base = os.environ.get("TIDINGS_SOURCE_URL", "").rstrip("/")

        def replace(link: re.Match[str]) -> str:
            if link["image"]:
                return f"![{link['text']}]({base}/{link['path']}?raw=true)" if base else ""
            return f"[{link['text']}]({base}/{link['path']})" if base else link["text"]

        text = _RELATIVE_LINK.sub(replace, (Path(self.root) / "README.md").read_text("utf-8"))
        metadata["readme"] = {"content-type": "text/markdown", "text": text}


class CompileHook(BuildHookInterface):
    """Adds the compiled modules to what is built."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile; for an editable installation into the checkout."""
        mode = os.environ.get("TIDINGS_EXTENSIONS") or "auto"
        if mode not in ("auto", "yes", "no"):
            self.app.abort(f"TIDINGS_EXTENSIONS must be auto, yes or no, not {mode!r}")
        if mode == "no":
            return
        package = Path(self.root, "src/tidings")
        self._folder = tempfile.TemporaryDirectory()
        built = (package if version == "editable" else Path(self._folder.name)) / BUILT
        try:
            build(package, built, default_compiler())
        except BuildFailed as error:
            if mode == "yes":
                self.app.abort(f"cannot compile {error}")
            self.app.display_warning(f"installed without compiled code. Cannot compile {error}")
            return
        if version != "editable":
            build_data["force_include"][str(built)] = f"tidings/{BUILT}"
            build_data["pure_python"] = False
            build_data["tag"] = f"cp314-abi3-{next(sys_tags()).platform}"


class BuildFailed(Exception):
    """A module could not be compiled. The message names it, and gives the reason."""


def default_compiler() -> list[str]:
    """Return the command that compiles an extension module for this Python."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
    shared = shlex.split(sysconfig.get_config_var("CCSHARED") or "-fPIC")
    link = ["-bundle", "-undefined", "dynamic_lookup"] if _is_mac() else ["-shared"]
    if sys.platform == "linux":
        # auditwheel derives the platform tag from the C library that a module is linked to.
        link += ["-Wl,--no-as-needed", "-lc"]
    headers = [f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")]
    # This is C23, by the name that both GCC and Apple's Clang know.
    return [*compiler, "-std=gnu2x", "-O2", "-DNDEBUG", *headers, *shared, *link]


def build(package: Path, built: Path, compiler: list[str]) -> None:
    """Compile the modules of a package into a folder, and list their sources there.

    `tidings.compiled` reads that list, and finds none after a failure. Raises BuildFailed.
    """
    declarations = sorted(package.rglob("*.pxd"))
    modules = [path.with_suffix(".py") for path in declarations if path.stem != "memory"]
    modules.sort(key=lambda path: -path.stat().st_size)
    in_c = sorted(package.rglob("*.c"))
    names = {
        path: ".".join(path.relative_to(package.parent).with_suffix("").parts)
        for path in (*in_c, *modules)
    }
    # The checksums are taken first, so that an edit during the build makes it outdated.
    listing = [
        f"{crc32(path.read_bytes())} {path.relative_to(package).as_posix()} {names.get(path, '')}"
        for path in (*names, *declarations)
    ]
    shutil.rmtree(built, ignore_errors=True)
    built.mkdir(parents=True)

    def compile_c(source: Path, name: str) -> None:
        target = built / f"{name}.abi3.so"
        _run([*compiler, f"-DPy_LIMITED_API={LIMITED_API}", source, "-o", target], name, target)

    def compile_python(name: str, source: Path | None) -> None:
        with tempfile.TemporaryDirectory() as folder:
            generated = Path(folder, f"{name.rpartition('.')[2]}.c")
            options = [f"--directive={key}={value}" for key, value in DIRECTIVES.items()]
            if source is None:
                options += ["--generate-shared", generated]
            else:
                options += ["--shared", SHARED, "-I", package.parent, source, "-o", generated]
            _run([sys.executable, "-P", "-m", "cython", "-3", *options], name, generated)
            compile_c(generated, name)

    # Without a compiler, this fails before Cython has taken any time.
    for source in in_c:
        compile_c(source, names[source])
    with ThreadPoolExecutor(os.cpu_count()) as pool:
        list(pool.map(compile_python, [SHARED, *map(names.get, modules)], [None, *modules]))
    listing.append(
        f"{crc32((package / 'compiled/memory.py').read_bytes())} compiled/memory.py {SHARED}"
    )
    (built / "sources.txt").write_text("\n".join(listing), "utf-8")


def _run(command: list[Any], name: str, result: Path) -> None:
    """Run a step that creates the file `result`."""
    try:
        done = subprocess.run(command, capture_output=True, check=False)
    except OSError as error:
        raise BuildFailed(f"{name}: {error}") from error
    if done.returncode or not result.exists():
        silence = f"{command[0]} exited with status {done.returncode}, and built nothing"
        reason = done.stderr.decode(errors="replace").strip()[:REASON_LENGTH_MAX]
        raise BuildFailed(f"{name}: {reason or silence}")


def _is_mac() -> bool:
    return sysconfig.get_platform().startswith("macosx")
