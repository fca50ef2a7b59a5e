"""The parts of `tidings copy` that only a Kafka source needs."""

import os
import threading
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from typing import NamedTuple

from kio.schema.errors import ErrorCode

from tidings.cli.security_options import PASSWORD_VARIABLE, security_settings
from tidings.client.cluster import join
from tidings.client.errors import BrokerRefused
from tidings.client.security import ClientSecurity
from tidings.errors import InvalidRequest, TidingsError
from tidings.inputs.addresses import Address, read_addresses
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
async def open_kafka(
    location: KafkaLocation, report: Callable[[str], None]
) -> AsyncIterator[KafkaSource]:
    """Connect to the source, and check that it has the selected topics."""
    async with join(*location.addresses, security=location.security) as cluster:
        source = KafkaSource(cluster, location.url, location.selection, report)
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
    """Asks whether the clients are stopped, while the copy continues."""

    def __init__(self, report: Callable[[str], None], *, is_given: bool) -> None:
        self._report = report
        self._is_given = is_given
        self._has_asked = False
        self.is_waiting = False
        """Whether the user may be typing."""

    def __call__(self) -> bool:
        """Return whether the user has confirmed. Raises `TidingsError` if the input has ended."""
        if not self._has_asked:
            self._has_asked = True
            # Scripts may wait for the first sentence, so keep its wording.
            action = "The copy ends when they are quiet" if self._is_given else "Then enter yes"
            self._report(f"The copy has caught up. Stop the source's clients. {action}.")
            if not self._is_given:
                self.is_waiting = True
                threading.Thread(target=self._read_answers, daemon=True).start()
        if not self.is_waiting and not self._is_given:
            raise TidingsError(
                "The copy is unfinished, because it was not confirmed. Stop the source's clients, "
                "and run the same command with --yes. For a snapshot, use --keep-source."
            )
        return self._is_given

    def _read_answers(self) -> None:
        # Not `sys.stdin`, whose lock a daemon thread would still hold when Python exits.
        with suppress(OSError):
            while answer := os.read(0, ANSWER_BYTES_MAX).lower():
                words = answer.split()
                if words and words[0] in (b"y", b"yes", b"n", b"no"):
                    self._is_given = words[0].startswith(b"y")
                    break
                self._report("Enter yes to finish the copy, or no to interrupt it.")
        self.is_waiting = False
