"""Hatchling's hooks: one compiles the extension modules, and one adapts the README's links.

Without a compiler, Python does the work of the extensions. `TIDINGS_EXTENSIONS=no` builds a
pure-Python wheel, and `TIDINGS_EXTENSIONS=yes` makes a failed compilation an error.
`TIDINGS_SOURCE_URL` is the URL below which the files of this version can be browsed.
"""

import os
import re
import shlex
import subprocess
import sys
import sysconfig
import tempfile
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface
from hatchling.metadata.plugin.interface import MetadataHookInterface
from packaging.tags import sys_tags

SOURCES = [
    Path("src/tidings/protocol/batches/_walk.c"),
    Path("src/tidings/core/_fold.c"),
    Path("src/tidings/engine/read/_joining.c"),
    Path("src/tidings/stores/files/_ranges.c"),
    Path("src/tidings/kafka/handlers/_produce.c"),
    Path("src/tidings/data/columns/registered/_wire.c"),
]

SUFFIX = ".abi3.so"
"""The suffix of a module that is compiled for `LIMITED_API`."""

LIMITED_API = "0x030B0000"
"""Python 3.11: one wheel serves it and all later versions."""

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
    """Adds the compiled module to what is built."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Compile; for an editable installation beside the source, where Python looks for it."""
        self._mode = os.environ.get("TIDINGS_EXTENSIONS") or "auto"
        if self._mode not in ("auto", "yes", "no"):
            self.app.abort(f"TIDINGS_EXTENSIONS must be auto, yes or no, not {self._mode!r}")
        if self._mode == "no":
            return
        self._folder = tempfile.TemporaryDirectory()
        for path in SOURCES:
            source = Path(self.root) / path
            if version == "editable":
                self._compile(source, source.with_suffix(SUFFIX))
                continue
            compiled = Path(self._folder.name) / path.with_suffix(SUFFIX).name
            if self._compile(source, compiled):
                inside = path.relative_to("src").with_suffix(SUFFIX)
                build_data["force_include"][str(compiled)] = str(inside)
                build_data["pure_python"] = False
                build_data["tag"] = f"cp311-abi3-{next(sys_tags()).platform}"

    def _compile(self, source: Path, compiled: Path) -> bool:
        compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc")
        shared = shlex.split(sysconfig.get_config_var("CCSHARED") or "-fPIC")
        link = ["-bundle", "-undefined", "dynamic_lookup"] if _is_mac() else ["-shared"]
        if sys.platform == "linux":
            # auditwheel derives the platform tag from the C library that a module is linked to.
            link += ["-Wl,--no-as-needed", "-lc"]
        command = [
            *compiler,
            *("-O2", "-DNDEBUG", f"-DPy_LIMITED_API={LIMITED_API}"),
            *(f"-I{sysconfig.get_path(name)}" for name in ("include", "platinclude")),
            *(*shared, *link, str(source), "-o", str(compiled)),
        ]
        compiled.unlink(missing_ok=True)
        try:
            done = subprocess.run(command, capture_output=True, check=False)
            reason = _failure(done, compiled)
        except OSError as error:
            reason = str(error)
        if reason and self._mode == "yes":
            self.app.abort(f"cannot compile {source.name}: {reason}")
        if reason:
            self.app.display_warning(f"installed without the compiled {source.stem}: {reason}")
        return not reason


def _failure(done: subprocess.CompletedProcess[bytes], compiled: Path) -> str:
    """Return why a compiler did not produce a module; an empty string if it did."""
    if done.returncode == 0 and compiled.exists():
        return ""
    compiled.unlink(missing_ok=True)
    message = done.stderr.decode(errors="replace").strip().partition("\n")[0]
    return message or f"{done.args[0]} exited with status {done.returncode}, and built nothing"


def _is_mac() -> bool:
    return sysconfig.get_platform().startswith("macosx")
