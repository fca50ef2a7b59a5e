"""Imports kio, the Kafka schema library, without the parts that are slow to load.

If hypothesis is installed, kio imports it to register strategies for its types. In a fresh checkout
that takes seconds and leaves a `.hypothesis` folder behind. kio's phantom types also work without
it, so their module is imported as if hypothesis were missing.

Each structure of a message is a dataclass, whose generated methods take a millisecond to compile.
Tidings only needs the fields, so it loads private copies of the classes without those methods.
"""

import builtins
import dataclasses
import os.path
import sys
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from importlib.machinery import ModuleSpec, PathFinder
from importlib.util import find_spec, module_from_spec
from types import ModuleType, NoneType, SimpleNamespace, UnionType
from typing import Any, get_args, get_origin

import kio

_IMPORTS_HYPOTHESIS = "kio.static._phantom"
_HEADER_PACKAGES = ("kio.schema.request_header.", "kio.schema.response_header.")


def import_without_hypothesis() -> None:
    """Import kio's phantom types module, unless that module or hypothesis is already imported.

    This affects only the imports of that module, so other threads can still import hypothesis.
    """
    if "hypothesis" in sys.modules or _IMPORTS_HYPOTHESIS in sys.modules:
        return
    spec = find_spec(_IMPORTS_HYPOTHESIS)
    if spec is None or spec.loader is None:
        return  # another version of kio, which is imported normally
    module = sys.modules[_IMPORTS_HYPOTHESIS] = module_from_spec(spec)
    try:
        _execute(spec, module)
    except BaseException:
        del sys.modules[_IMPORTS_HYPOTHESIS]
        raise


@cache
def message_module(name: str) -> ModuleType:
    """Return a private copy of one of kio's message modules. Other users of kio do not see it.

    Raises:
        ModuleNotFoundError: kio has no such module.
    """
    folders = [os.path.join(root, *name.split(".")[1:-1]) for root in kio.__path__]  # noqa: PTH118 -- finders take strings
    spec = PathFinder.find_spec(name, folders)
    if spec is None:
        raise ModuleNotFoundError(f"No module named {name!r}", name=name)
    module = module_from_spec(spec)
    _execute(spec, module)
    return module


def plain_dataclass(cls: type) -> type:
    """Make a class a dataclass with keyword-only fields, and without generated methods."""
    # `dataclass` would generate a missing docstring from the signature.
    cls.__doc__ = cls.__name__
    cls.__init__ = _set_fields  # type: ignore[misc] # as `dataclass` does
    return dataclasses.dataclass(init=False, repr=False, eq=False, kw_only=True)(cls)


def split_annotation(annotation: Any) -> tuple[Any, bool, bool]:  # noqa: ANN401 -- any annotation of kio
    """Return the class in a field's annotation, whether it is an array, and whether it is nullable.

    For an array, the class is that of its items.
    """
    value, is_nullable = _without_none(annotation)
    if get_origin(value) is not tuple:
        return value, False, is_nullable
    return _without_none(get_args(value)[0])[0], True, is_nullable


def _without_none(annotation: object) -> tuple[object, bool]:
    if not isinstance(annotation, UnionType):
        return annotation, False
    (inner,) = [part for part in get_args(annotation) if part is not NoneType]
    return inner, True


def _set_fields(self: object, **values: object) -> None:
    vars(self).update(values)


def _dataclass(**_options: bool) -> Callable[[type], type]:
    """Replace `dataclasses.dataclass` in kio's modules. The options are ignored."""
    return plain_dataclass


def _execute(spec: ModuleSpec, module: ModuleType) -> None:
    assert spec.loader is not None, "a module that is not a package has a loader"
    vars(module)["__builtins__"] = {**vars(builtins), "__import__": _import}
    spec.loader.exec_module(module)


def _import(
    name: str,
    module: Mapping[str, object] | None = None,
    scope: Mapping[str, object] | None = None,
    names: Sequence[str] = (),
    level: int = 0,
) -> object:
    """The `__import__` function of the kio modules that are loaded here."""
    if name.partition(".")[0] == "hypothesis":
        raise ImportError(name)
    if name == "dataclasses":
        return SimpleNamespace(dataclass=_dataclass, field=dataclasses.field)
    if name.startswith(_HEADER_PACKAGES):
        return message_module(name)
    return __import__(name, module, scope, names, level)
