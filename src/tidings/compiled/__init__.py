"""Loads the compiled form of the modules that have one, and has the parts that they share.

A module with a `.pxd` file is plain Python, which Cython compiles at installation if there is a C
compiler. The `.pxd` file gives it C types. `hatch_build.py` puts the results into `built/`, with a
checksum of each source. They are used only while all sources are unchanged, so an old build never
hides an edit. The modules call each other directly, so they are all compiled or all interpreted.

- `memory` copies and searches bytes.
- `output` is a buffer that grows.
"""

import os
import sys
from importlib.machinery import ExtensionFileLoader, ModuleSpec
from zlib import crc32

_FOLDER = __path__[0]


def _built_modules() -> dict[str, str]:
    """Return the file of each compiled module, or nothing if a source has changed."""
    files: dict[str, str] = {}
    try:
        with open(f"{_FOLDER}/built/sources.txt", encoding="utf-8") as listing:  # noqa: PTH123
            for checksum, source, *module in map(str.split, listing):
                with open(f"{_FOLDER}/../{source}", "rb", buffering=0) as file:  # noqa: PTH123
                    if crc32(file.read()) != int(checksum):
                        return {}
                files |= {name: f"{_FOLDER}/built/{name}.abi3.so" for name in module}
    except FileNotFoundError:
        return {}
    return files


_FILES = {} if os.environ.get("TIDINGS_EXTENSIONS") == "no" else _built_modules()

IS_COMPILED = bool(_FILES)
"""Whether the compiled modules are in use."""


class _Finder:
    """Makes `import` prefer a compiled module to its source."""

    @staticmethod
    def find_spec(name: str, _path: object, _target: object = None) -> ModuleSpec | None:
        file = _FILES.get(name)
        if file is None:
            return None
        return ModuleSpec(name, ExtensionFileLoader(name, file), origin=file)


if IS_COMPILED:
    sys.meta_path.insert(0, _Finder)
