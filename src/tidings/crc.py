"""The C implementation of CRC-32C, loaded without the rest of its package.

Importing `crc32c` looks up its version and loads a command-line interface, which would take a tenth
of a broker's startup time. The function itself is in a separate extension module.
"""

from collections.abc import Callable
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import module_from_spec

Checksum = Callable[[bytes | memoryview], int]
"""Returns the CRC-32C of some bytes."""


def _load() -> Checksum:
    package = PathFinder.find_spec("crc32c")
    assert package is not None, "crc32c is installed with this package"
    native = PathFinder.find_spec("_crc32c", package.submodule_search_locations)
    if native is None or native.loader is None:
        # A version of the package with a different layout.
        fallback: Checksum = import_module("crc32c").crc32c
        return fallback
    module = module_from_spec(native)
    native.loader.exec_module(module)
    function: Checksum = module.crc32c
    return function


crc32c = _load()
