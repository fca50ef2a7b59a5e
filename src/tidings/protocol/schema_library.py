"""Imports kio, the Kafka schema library, without hypothesis.

If hypothesis is installed, kio imports it to register strategies for its types. In a fresh checkout
that takes seconds and leaves a `.hypothesis` folder behind. kio's phantom types also work without
it, so their module is imported as if hypothesis were missing.
"""

import builtins
import sys
from collections.abc import Mapping, Sequence
from importlib.util import find_spec, module_from_spec
from types import ModuleType

_IMPORTS_HYPOTHESIS = "kio.static._phantom"


def import_without_hypothesis() -> None:
    """Import kio's phantom types module, unless that module or hypothesis is already imported.

    This affects only the imports of that module, so other threads can still import hypothesis.
    """
    if "hypothesis" in sys.modules or _IMPORTS_HYPOTHESIS in sys.modules:
        return
    spec = find_spec(_IMPORTS_HYPOTHESIS)
    if spec is None or spec.loader is None:
        return  # another version of kio, which is imported normally
    module = module_from_spec(spec)
    vars(module)["__builtins__"] = {**vars(builtins), "__import__": _import}
    sys.modules[_IMPORTS_HYPOTHESIS] = module
    try:
        spec.loader.exec_module(module)
    except BaseException:
        del sys.modules[_IMPORTS_HYPOTHESIS]
        raise


def _import(
    name: str,
    module: Mapping[str, object] | None = None,
    scope: Mapping[str, object] | None = None,
    names: Sequence[str] = (),
    level: int = 0,
) -> ModuleType:
    """A replacement for `__import__` that refuses to import hypothesis."""
    if name.partition(".")[0] == "hypothesis":
        raise ImportError(name)
    return __import__(name, module, scope, names, level)
