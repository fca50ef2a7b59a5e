"""The parts of `tidings copy` that only a Kafka source needs."""

import os
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.cli.confirmation import is_interactive
from tidings.cli.security_options import PASSWORD_VARIABLE, security_settings
from tidings.client.cluster import join
from tidings.client.errors import BrokerRefused
from tidings.client.security import ClientSecurity
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.addresses import Address, read_addresses
from tidings.maintenance.kafka_copy.account import Account
from tidings.maintenance.kafka_copy.snapshot import Selection
from tidings.maintenance.kafka_copy.source import KafkaSource
from tidings.protocol.batches.fetched import OldFormat

SCHEME = "kafka://"

ANSWER_BYTES_MAX = 1024


class KafkaLocation(NamedTuple):
    """How to reach a Kafka cluster, and what to copy of it."""

    url: str
    addresses: Sequence[Address]
    security: ClientSecurity
    selection: Selection


def kafka_location(url: str, topics: Sequence[str], excluded: Sequence[str]) -> KafkaLocation:
    """Parse `kafka://HOST:PORT,…`. Raises `InvalidRequest`, whose message has no password."""
    hosts = url[len(SCHEME) :].removesuffix("/")
    if any(character in hosts for character in "@/?#"):
        raise InvalidRequest(
            f"--from must be {SCHEME}HOST:PORT,… and nothing more. Use --user and "
            f"{PASSWORD_VARIABLE} to log in, and --topic to select topics."
        )
    selection = Selection(_patterns(topics), _patterns(excluded))
    return KafkaLocation(SCHEME + hosts, read_addresses(hosts), security_settings(), selection)


def _patterns(values: Sequence[str]) -> list[str]:
    return [pattern.strip() for value in values for pattern in value.split(",")]


@asynccontextmanager
async def open_kafka(location: KafkaLocation) -> AsyncIterator[KafkaSource]:
    """Connect to the source, and check that it has the selected topics."""
    async with join(*location.addresses, security=location.security) as cluster:
        source = KafkaSource(cluster, location.url, location.selection)
        await source.identify()
        yield source


def explained(error: BrokerRefused | OldFormat) -> str:
    """Return the message for an error of the source."""
    if isinstance(error, OldFormat):
        return f"{error}. Use --exclude-topic, and copy that topic with MirrorMaker afterwards"
    if error.code is ErrorCode.topic_authorization_failed:
        return f"{error}. Allow it Read and DescribeConfigs, or use --exclude-topic"
    return str(error)


class Confirmation:
    """The `Operator` on standard input. The copy continues while it waits for an answer."""

    def __init__(
        self, report: Callable[[str], None], show: Callable[[Account], None], *, is_given: bool
    ) -> None:
        self._report = report
        self._show = show
        self._is_given = is_given
        self._has_announced = False
        self._shown: Account | None = None
        self._is_undecided = not is_given
        self.is_waiting = False
        """Whether the user may be typing."""

    @property
    def needs_account(self) -> bool:
        """See `Operator`. An answer other than yes or no asks for a new account."""
        return not self.is_waiting and self._is_undecided

    def ask(self, account: Account) -> None:
        """See `Operator`."""
        self._show(account)
        if self._has_announced:
            self._report("Enter yes to finish the copy, or no to interrupt it.")
        else:
            self._announce("Then enter yes")
        self._shown, self._is_given = account, False
        self._is_undecided, self.is_waiting = False, True
        threading.Thread(target=self._read_answer, daemon=True).start()

    def has_confirmed(self) -> bool:
        """See `Operator`. Raises `TidingsError` if the answer is no, or the input has ended."""
        if self._is_given and not self._has_announced:
            self._announce("The copy ends when they are quiet")
        if not (self.is_waiting or self._is_given or self._is_undecided):
            raise TidingsError(
                "The copy is unfinished, because it was not confirmed. Stop the source's clients, "
                "and run the same command with --yes. For a snapshot, use --keep-source."
            )
        return self._is_given

    def accepts(self, account: Account) -> bool:
        """See `Operator`. Only a person is asked again, because a script answers once."""
        if (
            self._shown is None
            or not is_interactive()
            or account.deletions <= self._shown.deletions
        ):
            return True
        self._report("The first start would now delete records that the last account did not list.")
        return False

    def _announce(self, action: str) -> None:
        self._has_announced = True
        # Scripts may wait for the first sentence, so keep its wording.
        self._report(f"The copy has caught up. Stop the source's clients. {action}.")

    def _read_answer(self) -> None:
        # Not `sys.stdin`, whose lock a daemon thread would still hold when Python exits.
        with suppress(OSError):
            if answer := os.read(0, ANSWER_BYTES_MAX).lower():
                first_word = next(iter(answer.split()), b"")
                self._is_given = first_word in (b"y", b"yes")
                self._is_undecided = first_word not in (b"y", b"yes", b"n", b"no")
        self.is_waiting = False
