"""Kafka broker properties, with tracking of their sources and of unused properties."""

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import click

from tidings.errors import InvalidRequest
from tidings.inputs.properties import read_properties
from tidings.inputs.setting_keys import ResolvedValue, key_of
from tidings.kafka.configs.broker_configs import DEAD_LETTER_PREFIX
from tidings.kafka_config.files import read_text

_MAY_BE_EMPTY = {key_of(DEAD_LETTER_PREFIX)}
"""The properties whose empty value means something else than their default."""


class Property(NamedTuple):
    """The value of a property, and where the user wrote it."""

    value: str
    source: str
    """Such as `KAFKA_LISTENERS` or `listeners in server.properties`."""

    def as_setting(self, value: str | None = None) -> ResolvedValue:
        """Convert the property to a setting value, optionally substituting `value`."""
        return ResolvedValue(self.source, self.value if value is None else value)

    def items(self) -> list[str]:
        """Return the items of a comma-separated list."""
        return [item.strip() for item in self.value.split(",") if item.strip()]

    def error(self, problem: str) -> click.UsageError:
        """Return an error that names the property's source."""
        return click.UsageError(f"{self.source}: {problem}")


class Properties:
    """Broker properties. Any that `take` does not consume are reported as ignored.

    Dots, dashes and underscores in names are equivalent, because the images disagree about how
    variables spell them.
    """

    def __init__(self) -> None:
        self._unused: dict[str, Property] = {}

    def add(self, name: str, value: str, source: str) -> None:
        """Set a property, replacing an earlier value. An empty value usually unsets it."""
        if value.strip() or key_of(name) in _MAY_BE_EMPTY:
            self._unused[key_of(name)] = Property(value.strip(), source)
        else:
            self._unused.pop(key_of(name), None)

    def add_file(self, file: Path) -> None:
        """Add the properties in a `server.properties` file."""
        try:
            properties = read_properties(read_text(file))
        except InvalidRequest as error:
            raise click.UsageError(f"{file} is not a properties file: {error}.") from error
        for name, value in properties.items():
            self.add(name, value, f"{name} in {file}")

    def get(self, name: str) -> Property | None:
        """Return a property without marking it as used."""
        return self._unused.get(key_of(name))

    def take(self, *names: str) -> Property | None:
        """Return the first of these properties that is set, and mark all of them as used."""
        taken = [self._unused.pop(key_of(name), None) for name in names]
        return next(filter(None, taken), None)

    def unused(self) -> Iterator[tuple[str, Property]]:
        """Yield each unused property with its normalized name, which uses underscores."""
        yield from sorted(self._unused.items())
