"""A named check of a port's contract, and the assertions that checks use."""

from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager
from dataclasses import dataclass
from random import Random

CLIENT_COUNT = 3
"""The number of clients that a check uses."""

type Make[T] = Callable[[int], AbstractAsyncContextManager[Sequence[T]]]
"""Creates an empty store or network, and yields that many independent clients or nodes."""


class ContractError(AssertionError):
    """A contract violation. The message quotes `tidings.ports` and says what happened."""


def require(*, condition: bool, promise: str, observed: str) -> None:
    """Raise `ContractError` unless `condition` holds."""
    if not condition:
        raise ContractError(f'"{promise}" is broken: {observed}')


def require_equal(actual: object, expected: object, promise: str, *, of: str) -> None:
    """Raise `ContractError` unless `actual` equals `expected`. `of` names the call."""
    if actual != expected:
        observed = f"{of} returned {_shortened(actual)}, not {_shortened(expected)}"
        require(condition=False, promise=promise, observed=observed)


@contextmanager
def first_contract_error() -> Iterator[None]:
    """Unwrap the first `ContractError` from a task group's exception group."""
    try:
        yield
    except ExceptionGroup as group:
        if group.split(ContractError)[1] is not None:
            raise
        first: BaseException = group
        while isinstance(first, BaseExceptionGroup):
            first = first.exceptions[0]
        raise first from None


TEXT_MAX = 200
"""The maximum length of a value in an error message."""


def _shortened(value: object) -> str:
    text = repr(value)
    return text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}… ({len(text)} characters)"


@dataclass(frozen=True, slots=True)
class Trial[T]:
    """The clients and the seed that a check runs with."""

    clients: Sequence[T]
    """Independent clients of one new store."""
    seed: str

    def random(self, purpose: str) -> Random:
        """Return a separate stream of random numbers for each purpose."""
        return Random(f"{self.seed}/{purpose}")


@dataclass(frozen=True, slots=True)
class Check[T]:
    """An independent check. Run it with `await check(make, seed)`."""

    name: str
    body: Callable[[Trial[T]], Awaitable[None]]

    async def __call__(self, make: Make[T], seed: int = 0) -> None:
        """Run the check on a new store.

        Raises:
            ContractError: The store violates the contract.
        """
        async with make(CLIENT_COUNT) as clients:
            await self.body(Trial(clients, f"{seed}/contract/{self.name}"))


def named[T](*bodies: Callable[[Trial[T]], Awaitable[None]]) -> dict[str, Check[T]]:
    """Wrap functions as checks, keyed by function name."""
    return {body.__name__: Check(body.__name__, body) for body in bodies}
