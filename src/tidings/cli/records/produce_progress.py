"""Sends the input of `tidings produce`, and prints its progress and its account."""

import asyncio
import signal
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from types import FrameType

import click

from tidings.cli.output import progress_bar, say, show_progress, warn
from tidings.cli.records.produce_destination import Destination
from tidings.cli.records.produce_files import OpenInput
from tidings.cli.records.produce_input import Input
from tidings.client.loading.account import MissingRecords, OtherInput
from tidings.client.loading.loader import Loader, RecordRefused
from tidings.client.loading.outgoing import (
    RESEND_RECORDS,
    Outgoing,
    Survey,
    gathered,
    in_chunks,
    readdressed,
)
from tidings.inputs.quantities import counted

_report = partial(say, err=True)

_HANGUP = getattr(signal, "SIGHUP", None)
"""The signal of a closed terminal, which Windows lacks."""


async def send_all(inputs: Sequence[OpenInput], destination: Destination, loader: Loader) -> None:
    """Send all records. However that ends, print what was sent and how to continue."""
    total = sum(each.survey.count for each in inputs if each.survey)
    begun: list[Input] = []

    async def send(signals: _Signals) -> None:
        for records, survey, unit in inputs:
            begun.append(records)
            loader.unit = destination.unit = unit
            async with loader.pipeline():
                for chunk in _chunks(records, survey, destination, loader):
                    if chunk:
                        await loader.start(chunk)
                    if (
                        destination.resends
                        or _is_scattered(chunk, loader)
                        or not records.is_ready()
                    ):
                        await loader.flush()
                    if signals.received:
                        break
                    sent = counted(loader.acknowledged, "record")
                    show_progress(
                        f"{progress_bar(loader.records_read, total)} {sent}" if survey else sent
                    )
            if signals.received:
                raise KeyboardInterrupt
        loader.account.check_end()

    with _Signals(loader).caught() as signals:
        try:
            try:
                await send(signals)
            finally:
                signals.hold()
        except BaseException as error:
            if loader.has_offsets:
                loader.account.note_rest(inputs[0].records.rest())
            _print_account(begun, loader, has_lines=True)
            if isinstance(error, MissingRecords | OtherInput):
                for line in (f"Error: {error}", *loader.advice(error)):
                    _report(line)
                raise click.exceptions.Exit(1) from error
            for line in loader.advice():
                _report(line)
            if isinstance(error, RecordRefused):
                raise RecordRefused(f"{error}. To go on without it, add --skip-refused.") from error
            raise
        _print_account(begun, loader, has_lines=destination.resends)
        if destination.resends and (position := loader.position()):
            # The input also ends if the command that writes it has failed.
            _report(f"To leave out these records in another run, add --resume-at {position}.")
    loader.check_end()
    for warning in loader.account.warnings():
        warn(warning)


def _chunks(
    records: Input, survey: Survey | None, destination: Destination, loader: Loader
) -> Iterator[Sequence[Outgoing]]:
    chunks = records.chunks()
    # Reading ahead in a validated file can neither block nor fail.
    if survey is not None and destination.partition is None:
        chunks = gathered(filter(None, chunks), loader.partition_count)
    for chunk in chunks:
        if loader.counts_records and not records.is_repeatable and _has_offsets(chunk):
            destination.warn_once(
                "position",
                "--resume-at counts records, which is wrong if the source topic has changed since.",
            )
        addressed = readdressed(chunk, destination.address)
        yield from (
            in_chunks(addressed, RESEND_RECORDS) if destination.resends and chunk else [addressed]
        )


def _has_offsets(chunk: Sequence[Outgoing]) -> bool:
    return bool(chunk) and chunk[0].source is not None


def _is_scattered(chunk: Sequence[Outgoing], loader: Loader) -> bool:
    """Whether the next chunk must wait, because a failure would scatter the unsent records.

    Source offsets would make a long position. Records without a key would need spans of numbers,
    which name other records once the user has removed a refused line.
    """
    if chunk and loader.partition_count > 1 and loader.partition_of(chunk[0]) is None:
        return True
    return _has_offsets(chunk) and chunk[0].is_placed_by_key


def _print_account(inputs: Sequence[Input], loader: Loader, *, has_lines: bool) -> None:
    show_progress("")
    _report(f"{counted(loader.acknowledged, 'record')} acknowledged")
    for count, noun, fate in (
        (sum(each.blank_lines for each in inputs), "blank line", "skipped"),
        (
            sum(each.uncommitted for each in inputs),
            "record",
            "of aborted or open transactions left out",
        ),
        (loader.left_out, "record", "left out by --resume-at"),
        (loader.skipped, "refused record", "skipped"),
    ):
        if count:
            _report(f"{counted(count, noun)} {fate}")
    for line in loader.lines() if has_lines else ():
        _report(line)


class _Signals:
    """Lets a signal end a load after the chunks in flight, so that no record is in doubt."""

    def __init__(self, loader: Loader) -> None:
        self.received: int | None = None
        """The latest signal. The first one raises nothing while the loader is sending."""
        self._loader = loader
        self._loop = asyncio.get_running_loop()
        self._is_holding = False

    @contextmanager
    def caught(self) -> Iterator[_Signals]:
        """Raise KeyboardInterrupt for a signal. SIGTERM and SIGHUP take effect afterwards."""
        is_main = threading.current_thread() is threading.main_thread()
        previous = {
            number: signal.signal(number, self._receive)
            for number in (signal.SIGINT, signal.SIGTERM, _HANGUP)
            if is_main and number and signal.getsignal(number) != signal.SIG_IGN
        }
        try:
            yield self
        finally:
            for number, handler in previous.items():
                signal.signal(number, handler)
            if self.received and self.received != signal.SIGINT:
                signal.raise_signal(self.received)

    def hold(self) -> None:
        """Let no signal interrupt the rest of the `caught` block, which prints the account."""
        self._is_holding = True

    def _receive(self, number: int, _frame: FrameType | None) -> None:
        is_first, self.received = self.received is None, number
        # A closed terminal may send two signals: the shell's and the kernel's.
        if self._is_holding or (number == _HANGUP and (self._loader.is_sending or not is_first)):
            return
        if not (is_first and self._loader.is_sending):
            raise KeyboardInterrupt
        message = "Waiting for the broker's response. Press Ctrl-C again to stop at once."
        self._loop.call_soon_threadsafe(_report, message)
