"""Sends the input of `tidings produce`, and prints its progress and its account."""

import asyncio
import signal
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from types import FrameType

from tidings.cli.output import counted, progress_bar, say, show_progress, warn
from tidings.cli.records.produce_destination import Destination
from tidings.cli.records.produce_input import Input
from tidings.client.cluster import Cluster
from tidings.client.loading.loader import Loader, RecordRefused
from tidings.client.loading.outgoing import RESEND_RECORDS, Outgoing, Survey, in_chunks

_report = partial(say, err=True)


async def send_all(
    cluster: Cluster,
    records: Input,
    survey: Survey | None,
    destination: Destination,
    loader: Loader,
) -> None:
    """Send all records. However that ends, print what was sent and how to continue."""
    is_complete = False
    with _Signals().caught() as signals:
        try:
            for chunk in _chunks(records, destination, loader):
                if records.first_json_value is not None:
                    await destination.warn_if_schema(cluster, records.first_json_value)
                await destination.warn_if_keys_differ(cluster, chunk)
                with signals.deferred():
                    await loader.send(chunk)
                sent = counted(loader.acknowledged, "record")
                show_progress(
                    f"{progress_bar(loader.records_read, survey.count)} {sent}" if survey else sent
                )
            is_complete = True
        except RecordRefused as error:
            raise RecordRefused(f"{error}. To go on without it, add --skip-refused.") from error
        finally:
            show_progress("")
            _print_counts(records, loader)
            if destination.resends or not is_complete:
                _print_account(loader, is_complete=is_complete)
    loader.check_end()
    for place in loader.account.unconfirmed():
        warn(
            f"in {place}, the input has fewer records than were sent. If it selects other "
            "records than before, some of them were left out without ever being sent."
        )


def _chunks(records: Input, destination: Destination, loader: Loader) -> Iterator[list[Outgoing]]:
    for chunk in records.chunks():
        for warning in records.encoders.warnings():
            destination.warn_once(warning, warning)
        if loader.counts_records and not records.is_repeatable and _has_offsets(chunk):
            destination.warn_once(
                "position",
                "--resume-at counts records, which is wrong if the source topic has changed since.",
            )
        addressed = [destination.address(record) for record in chunk]
        yield from in_chunks(addressed, RESEND_RECORDS) if destination.repartitions else [addressed]


def _has_offsets(chunk: Sequence[Outgoing]) -> bool:
    return chunk[0].source is not None


def _print_counts(records: Input, loader: Loader) -> None:
    _report(f"{counted(loader.acknowledged, 'record')} acknowledged")
    for count, noun, fate in (
        (records.blank_lines, "blank line", "skipped"),
        (records.uncommitted, "record", "of aborted or open transactions left out"),
        (loader.left_out, "record", "left out by --resume-at"),
        (loader.skipped, "refused record", "skipped"),
    ):
        if count:
            _report(f"{counted(count, noun)} {fate}")


def _print_account(loader: Loader, *, is_complete: bool) -> None:
    for line in loader.lines():
        _report(line)
    if not is_complete:
        for line in loader.advice():
            _report(line)
    elif position := loader.position():
        # The input also ends if the command that writes it has failed.
        _report(f"To leave out these records in another run, add --resume-at {position}.")


class _Signals:
    """Lets Ctrl-C and SIGTERM end a load between two chunks, so that no record is in doubt."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._received: int | None = None
        self._is_deferring = False

    @contextmanager
    def caught(self) -> Iterator["_Signals"]:
        """Raise KeyboardInterrupt for both signals. SIGTERM takes its usual effect afterwards."""
        is_main = threading.current_thread() is threading.main_thread()
        previous = {
            number: signal.signal(number, self._receive)
            for number in (signal.SIGINT, signal.SIGTERM)
            if is_main and signal.getsignal(number) != signal.SIG_IGN
        }
        try:
            yield self
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)
            if self._received == signal.SIGTERM:
                signal.raise_signal(signal.SIGTERM)

    @contextmanager
    def deferred(self) -> Iterator[None]:
        """Delay the first signal until the block has ended."""
        self._is_deferring = True
        try:
            yield
        finally:
            self._is_deferring = False
        if self._received is not None:
            raise KeyboardInterrupt

    def _receive(self, number: int, _frame: FrameType | None) -> None:
        is_first, self._received = self._received is None, number
        if not (is_first and self._is_deferring):
            raise KeyboardInterrupt
        message = "Waiting for the broker's response. Press Ctrl-C again to stop at once."
        self._loop.call_soon_threadsafe(_report, message)
