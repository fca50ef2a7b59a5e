"""Gives the cells of a column the values that they had before hints converted them."""

from collections import Counter
from collections.abc import Collection, Iterable
from datetime import date
from decimal import Decimal
from typing import Any

from tidings.data.columns.conversions import TYPED, Conversion
from tidings.data.columns.types import List, Map, Struct, Type, hints_for, spelled
from tidings.inputs.type_hints import CONNECT, PRECISION_MAX, Hint, ItemStep, Path
from tidings.services.iceberg.format import RebuildRefused
from tidings.services.iceberg.worker.readings import Reading


class HintChanges:
    """The differences between a column's hints and those that its rows were read with."""

    def __init__(self, part: str, hints: str) -> None:
        self.units: set[str] = set()
        """The fields whose unit has changed."""
        self.removed: set[str] = set()
        """The fields that have lost their hint."""
        self._part = part
        self._hints = self._by_path(hints)

    def _by_path(self, hints: str) -> dict[str, Hint]:
        return {
            CONNECT if hint.type == CONNECT else spelled(self._part, hint.path): hint
            for hint in hints_for(self._part, hints)
        }

    def add(self, reading: Reading) -> None:
        """Compare the hints of a reading."""
        former = self._by_path(reading.hints)
        for path in former.keys() - self._hints.keys():
            # The hint for a list or map is one for its items.
            self.removed.add(path.rstrip("[]"))
        for conversion in reading.conversions:
            hint = self._hints.get(conversion.path)
            if conversion.logical and hint is None and CONNECT not in self._hints:
                self.removed.add(conversion.path)
            if conversion.logical:
                is_same = hint is not None or CONNECT in self._hints
            else:
                is_same = hint is not None and conversion == Conversion(
                    conversion.path, hint.unit, hint.scale
                )
            if conversion.has_unit and not is_same:
                self.units.add(conversion.path)

    def reopened(self, stored: Type, path: str = "") -> Type:
        """Remove the types that only a former hint gave, so that they are inferred again."""
        path = path or self._part
        match stored:
            case _ if path in self.removed:
                return None
            case Struct(fields):
                kept = {name: self.reopened(fields[name], f"{path}.{name}") for name in fields}
                # A hint for a field also makes an object of whatever contains it.
                return Struct(kept) if any(kept.values()) or kept == fields else None
            case List(item) | Map(item):
                kept_item = self.reopened(item, f"{path}[]")
                return type(stored)(kept_item) if kept_item or not item else None
            case _:
                return stored


class Undoing:
    """Undoes the conversions of one reading."""

    def __init__(
        self, part: str, conversions: Collection[Conversion], required: Iterable[str] = ()
    ) -> None:
        """`required` are the fields in which a time or decimal cannot stay as it is."""
        forms = Counter(conversion.path for conversion in conversions)
        self.ambiguous = [conversion for conversion in conversions if forms[conversion.path] > 1]
        """The conversions of the fields whose cells do not show which one they had."""
        self.logical: dict[Path, Hint] = {}
        """The Kafka Connect types of the values that were returned so far."""
        self._part = part
        self._by_path = {c.path: c for c in conversions if forms[c.path] == 1}
        self._required = {*required}

    def value(self, cell: object, stored: Type) -> object:
        """Return the value of a restored cell. Raises RebuildRefused if a required one is lost."""
        return (
            self._value(cell, stored, self._part, ()) if self._by_path or self._required else cell
        )

    def _value(self, cell: Any, stored: Type, path: str, steps: Path) -> object:  # noqa: ANN401 -- any value
        match cell, stored:
            case None, _:
                return None
            case dict(), Struct(fields):
                return {
                    name: self._value(item, fields.get(name), f"{path}.{name}", (*steps, name))
                    for name, item in cell.items()
                }
            case dict(), Map(item):
                steps = (*steps, ItemStep.MAP)
                return {key: self._value(cell[key], item, f"{path}[]", steps) for key in cell}
            case list(), List(item):
                steps = (*steps, ItemStep.LIST)
                return [self._value(element, item, f"{path}[]", steps) for element in cell]
            case _:
                return self._scalar(cell, path, steps)

    def _scalar(self, cell: object, path: str, steps: Path) -> object:
        conversion = self._by_path.get(path)
        # Rows whose conversion was not recorded look as if they never had one.
        is_unclear = conversion is None or conversion.source in TYPED.values()
        if is_unclear and path in self._required and isinstance(cell, date | Decimal | str):
            raise RebuildRefused(
                f"the table does not show which values of {path} were converted with the unit of "
                "their former hint. Set that hint again"
            )
        if conversion is None:
            return cell
        if conversion.logical:
            precision = PRECISION_MAX if isinstance(cell, Decimal) else 0
            self.logical[steps] = Hint(
                steps, conversion.logical, precision, conversion.scale, conversion.source
            )
        return conversion.undo(cell)
