"""Guides the fuzzer through compiled modules, whose branches it sees only in their Python form."""

import inspect

import atheris

from tests.support.forms import SOURCES, interpreted_modules


def instrument() -> None:
    """Measure the coverage of the interpreted form of each compiled module."""
    for name, module in interpreted_modules().items():
        classes = [each for each in vars(module).values() if inspect.isclass(each)]
        for owner in (module, *classes):
            for function in filter(inspect.isfunction, vars(owner).values()):
                if function.__code__.co_filename == str(SOURCES[name]):
                    atheris.instrument_func(function)
