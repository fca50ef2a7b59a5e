"""`tidings top`: shows the live activity of a broker."""

import itertools
import sys
import time
from collections.abc import Iterator

import click
from rich.console import Console
from rich.live import Live
from rich.text import Text

from tidings.cli.client_options import INTERRUPTED
from tidings.cli.output import say
from tidings.cli.security_options import connection_options, http_security_settings
from tidings.cli.settings.values import Duration
from tidings.client.metrics_client import read_page
from tidings.client.overview import CallFigures, Overview, overview
from tidings.client.security import ClientSecurity
from tidings.errors import TidingsError
from tidings.inputs.escaping import visible
from tidings.inputs.urls import describe_url


@click.command()
@click.argument("url", default="http://127.0.0.1:9464/metrics")
@click.option(
    "--interval",
    "interval_s",
    type=Duration(min_open=True),
    default=2.0,
    show_default=True,
    help="The time between updates, in seconds.",
)
@connection_options
@click.option("--count", type=click.IntRange(min=1), help="Stop after this many updates.")
def top(*, url: str, interval_s: float, count: int | None) -> None:
    """Show the live activity of a broker until Ctrl-C.

    URL is the metrics URL or HOST:PORT of a Tidings broker that was started with --metrics-port.
    Without a terminal, each update is printed below the previous one.
    """
    console = Console()
    try:
        looks = itertools.islice(_looks(url, interval_s, http_security_settings()), count)
        if not console.is_terminal:
            for seen in looks:
                for line in [*screen(url, seen), ""]:
                    say(line)
            return
        with Live(console=console, screen=True, auto_refresh=False) as live:
            for seen in looks:
                lines = screen(url, seen)[: console.height]
                text = Text("\n".join(lines), no_wrap=True)
                live.update(text, refresh=True)
    except KeyboardInterrupt:
        sys.exit(INTERRUPTED)
    except TidingsError as error:
        raise click.ClickException(str(error)) from error


def _looks(url: str, interval_s: float, security: ClientSecurity) -> Iterator[Overview]:
    before, then_s = read_page(url, security), time.perf_counter()
    while True:
        time.sleep(interval_s)
        after, now_s = read_page(url, security), time.perf_counter()
        yield overview(before, after, now_s - then_s)
        before, then_s = after, now_s


def screen(url: str, seen: Overview) -> list[str]:
    """Render an overview as lines of text."""
    batches = "-" if seen.batches_per_publish is None else f"{seen.batches_per_publish:.1f}"
    appended = f"{seen.records_per_s:,.0f} records/s   {_size(seen.appended_bytes_per_s)}/s"
    received, sent = _size(seen.request_bytes_per_s), _size(seen.response_bytes_per_s)
    counts = f"partitions {seen.partitions:,}   groups {seen.groups:,}"
    slots = f"{seen.slots_since_checkpoint:,} slots since the checkpoint"
    address = visible(describe_url(url))
    lines = [
        f"{address}   cpu {seen.cpu:.0%}   memory {_size(seen.memory_bytes)}",
        f"connections {seen.connections:,}   {counts}",
        f"appended    {appended}",
        f"clients     {received}/s in   {sent}/s out   {seen.failures_per_s:,.1f} failures/s",
        f"publishes   {seen.publishes_per_s:,.1f}/s   {batches} batches each   {slots}",
        "",
        *_table("REQUEST", seen.requests),
        "",
        *_table("STORE", seen.store_calls),
        "",
        f"{'GROUP':<24} {'TOPIC':<24} {'LAG':>10} {'CHANGE/s':>10}",
    ]
    lines += [
        f"{_name(lag.group)} {_name(lag.topic)} {lag.lag:>10,} {lag.change_per_s:>+10,.0f}"
        for lag in seen.lags
    ]
    return lines


def _table(title: str, calls: list[CallFigures]) -> list[str]:
    """Return a table of call rates and latencies, omitting calls with a rate of zero."""
    return [
        f"{title:<24} {'PER SECOND':>12} {'P50':>10} {'P99':>10}",
        *(
            f"{_name(call.name)} {call.per_s:>12,.1f} {_time(call.p50_s):>10} "
            f"{_time(call.p99_s):>10}"
            for call in calls
            if call.per_s
        ),
    ]


def _name(text: str) -> str:
    return f"{visible(text):<24.24}"


def _time(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds * 1000:,.1f} ms"


def _size(size_bytes: float) -> str:
    for unit in ("B", "KiB", "MiB"):
        if size_bytes < 1024:
            return f"{size_bytes:,.0f} {unit}"
        size_bytes /= 1024
    return f"{size_bytes:,.1f} GiB"
