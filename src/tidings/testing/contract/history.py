"""Records the calls to stores and their results, and checks them for linearizability."""

from itertools import count

from tidings.errors import Indeterminate
from tidings.ports import (
    Appended,
    AppendOutcome,
    BlobsLost,
    BlobStore,
    CellSwap,
    Occupied,
    OrderStore,
    Trimmed,
    Unsettled,
)
from tidings.store_wrappers import (
    AnyAppendOutcome,
    BlobStoreWrapper,
    OrderStoreWrapper,
    Send,
)
from tidings.testing.contract.check import require
from tidings.testing.contract.linearizability import (
    RegisterCall,
    RegisterValue,
    Transition,
    first_breach,
    only_if,
)
from tidings.types import Slot


class History:
    """The calls of all clients, by register."""

    def __init__(self) -> None:
        self._timestamps = count()
        self._calls: dict[str, list[RegisterCall]] = {}

    def timestamp(self) -> int:
        """Return the next logical timestamp."""
        return next(self._timestamps)

    def add(
        self, register: str, text: str, transition: Transition, began: int, ended: int | None
    ) -> None:
        """Record a call on a register. `ended` is None if there was no response."""
        self._calls.setdefault(register, []).append(RegisterCall(text, transition, began, ended))

    def judge(self, promise: str) -> None:
        """Check that the calls on each register are linearizable.

        Raises:
            ContractError: They are not. The message quotes `promise` and lists the calls.
        """
        for register, calls in self._calls.items():
            breach = first_breach(calls)
            lines = "\n".join(map(str, breach))
            require(
                condition=not breach,
                promise=promise,
                observed=f"no order of these calls on {register} explains their results:\n{lines}",
            )


class RecordingOrderStore(OrderStoreWrapper):
    """An order store wrapper that records all calls."""

    def __init__(self, inner: OrderStore, history: History) -> None:
        super().__init__(inner)
        self._history = history

    async def around_append(
        self, slot: Slot, entry: bytes, send: Send[AnyAppendOutcome]
    ) -> AnyAppendOutcome:
        """See `OrderStoreWrapper`."""
        began = self._history.timestamp()
        outcome = await send()
        if isinstance(outcome, BlobsLost):
            return outcome  # The call had no effect.
        ended = None if isinstance(outcome, Unsettled) else self._history.timestamp()
        text = f"append {entry!r:.40}: {outcome!r:.60}"
        self._history.add(f"slot {slot}", text, _appended(entry, outcome), began, ended)
        return outcome

    async def read(self, start: Slot, count_max: int) -> list[bytes] | Trimmed:
        """See `OrderStore`. Each slot is a separate register."""
        began = self._history.timestamp()
        entries = await super().read(start, count_max)
        ended = self._history.timestamp()

        def add(slot: int, value: RegisterValue) -> None:
            text = f"read {start}, {count_max}: {value!r:.40}"
            self._history.add(f"slot {slot}", text, _holds(value), began, ended)

        if isinstance(entries, Trimmed):
            add(start, entries)
        else:
            for slot, entry in enumerate(entries, start):
                add(slot, entry)
            if len(entries) < count_max:
                add(start + len(entries), None)
        return entries

    async def around_trim[T](self, below: Slot, send: Send[T]) -> T:
        """See `OrderStoreWrapper`."""
        began = self._history.timestamp()
        ended: int | None = None
        end = below if self.can_trim else 0
        try:
            result = await send()
            ended = self._history.timestamp()
            if result is False:
                end = 0
            return result
        finally:
            for slot in range(end):
                self._history.add(f"slot {slot}", f"trim {below}", _trimmed, began, ended)

    async def read_cell(self, name: str) -> bytes | None:
        """See `OrderStore`."""
        began = self._history.timestamp()
        value = await super().read_cell(name)
        ended = self._history.timestamp()
        self._history.add(f"cell {name}", f"read: {value!r:.40}", _holds(value), began, ended)
        return value

    async def around_swap(self, swap: CellSwap, send: Send[bool]) -> bool:
        """See `OrderStoreWrapper`."""
        name, old, new = swap
        began = self._history.timestamp()
        register, text = f"cell {name}", f"swap {old!r:.40} to {new!r:.40}"
        try:
            is_set = await send()
        except Indeterminate:
            self._history.add(register, f"{text}: no response", _swapped(old, new), began, None)
            raise
        transition = _swapped(old, new) if is_set else _other_than(old)
        self._history.add(
            register, f"{text}: {is_set}", transition, began, self._history.timestamp()
        )
        return is_set


class RecordingBlobStore(BlobStoreWrapper):
    """A blob store wrapper that records all calls."""

    def __init__(self, inner: BlobStore, history: History) -> None:
        super().__init__(inner)
        self._history = history

    async def put(self, name: str, data: bytes) -> None:
        """See `BlobStore`."""
        began = self._history.timestamp()
        ended: int | None = None
        try:
            await super().put(name, data)
            ended = self._history.timestamp()
        finally:
            self._history.add(f"blob {name}", f"put {data!r:.40}", _fills(data), began, ended)

    async def around_get(
        self, name: str, span: slice | None, send: Send[bytes | None]
    ) -> bytes | None:
        """See `BlobStoreWrapper`."""
        began = self._history.timestamp()
        data = await send()
        ended = self._history.timestamp()
        if span is None:
            text, transition = "get", _holds(data)
        else:
            text = f"get_range {span.start}, {span.stop - span.start}"
            transition = _holds_part(data, span)
        self._history.add(f"blob {name}", f"{text}: {data!r:.40}", transition, began, ended)
        return data

    async def delete(self, name: str) -> None:
        """See `BlobStore`."""
        began = self._history.timestamp()
        ended: int | None = None
        try:
            await super().delete(name)
            ended = self._history.timestamp()
        finally:
            if self.can_delete:
                self._history.add(f"blob {name}", "delete", _emptied, began, ended)


# Transitions of a register ------------------------------------------------------------------------


def _appended(entry: bytes, outcome: AppendOutcome) -> Transition:
    match outcome:
        case Appended() | Unsettled():
            return _fills(entry)
        case Occupied(None):
            return only_if(lambda value: isinstance(value, bytes))
        case Occupied(held):
            return _holds(held)
        case Trimmed():
            return _holds(outcome)


def _holds(expected: RegisterValue) -> Transition:
    return only_if(lambda value: value == expected)


def _other_than(old: RegisterValue) -> Transition:
    return only_if(lambda value: value != old)


def _fills(data: bytes) -> Transition:
    return lambda value: [data] if value is None or value == data else []


def _holds_part(expected: bytes | None, span: slice) -> Transition:
    if expected is None:
        return _holds(None)
    return only_if(lambda value: isinstance(value, bytes) and value[span] == expected)


def _emptied(_value: RegisterValue) -> list[RegisterValue]:
    return [None]


def _trimmed(value: RegisterValue) -> list[RegisterValue]:
    return [] if value is None else [Trimmed()]


def _swapped(old: bytes | None, new: bytes) -> Transition:
    return lambda value: [new] if value == old else []
