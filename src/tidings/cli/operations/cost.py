"""`tidings cost`: estimates a cluster's store requests and monthly bill."""

import math
from collections.abc import Callable, Sequence
from dataclasses import fields, replace
from pathlib import Path
from typing import NamedTuple

import click

from tidings.cli.client_options import json_option
from tidings.cli.output import say_json, say_table, say_text
from tidings.cli.settings.values import Duration, Size, Word
from tidings.inputs.config_files import parse_toml, read_config_text
from tidings.inputs.quantities import HOUR, MILLISECOND
from tidings.kafka.cluster.cost import (
    Limits,
    Traffic,
    calls,
    erasure_calls,
    etcd_limits,
    postgres_limits,
)
from tidings.kafka.cluster.prices import (
    MONTH_S,
    Bill,
    Prices,
    clients_price,
    erasure_bill,
    etcd_bill,
    history_bill,
    kafka_bill,
    postgres_bill,
)

_MB = 1e6
_HOUR_S = 3600

_STORES: dict[str, tuple[Callable[..., Limits], Callable[..., Bill]]] = {
    "etcd": (etcd_limits, etcd_bill),
    "postgres": (postgres_limits, postgres_bill),
}

_LINGERING = "blob.linger.ms"
"""The title of the rows for topics with that config."""

_NAMES = [field.name for field in fields(Prices)]

_ABOUT_KEY = "about"
"""The key in a price file that describes the source of the prices."""

_DEFAULT_PRICES = Path(__file__).with_name("prices.toml")


class PriceList(NamedTuple):
    """Prices, and where they come from."""

    about: str
    dollars: dict[str, float]
    """Keyed by the field names of `Prices`."""


def _single_prices(
    context: click.Context, parameter: click.Parameter, words: tuple[str, ...]
) -> dict[str, float]:
    del context, parameter
    prices = {}
    for word in words:
        name, _, value = word.partition("=")
        if name not in _NAMES:
            raise click.BadParameter(
                f"Invalid price {word!r}. Use NAME=USD, where NAME is one of {', '.join(_NAMES)}."
            )
        prices[name] = _dollars(value)
    return prices


def _price_list(context: click.Context, parameter: click.Parameter, file: Path | None) -> PriceList:
    """Load a price file, using the defaults for missing prices."""
    del context, parameter
    defaults = _read_prices(_DEFAULT_PRICES)
    if file is None:
        return defaults
    try:
        custom = _read_prices(file)
    except OSError as error:
        raise click.BadParameter(f"Cannot read {file}: {error.strerror}.") from error
    except ValueError as error:
        raise click.BadParameter(f"{file} is not valid TOML: {error}.") from error
    return PriceList(custom.about, defaults.dollars | custom.dollars)


def _read_prices(file: Path) -> PriceList:
    values = parse_toml(read_config_text(file))
    description = str(values.pop(_ABOUT_KEY, f"those of {file}"))
    for name, value in values.items():
        if name not in _NAMES:
            names = ", ".join(_NAMES)
            raise click.BadParameter(f"Unknown price {name} in {file}. Valid names: {names}.")
        if type(value) not in (int, float):
            raise click.BadParameter(f"{name} in {file} is not a dollar amount.")
    return PriceList(description, {name: _dollars(value) for name, value in values.items()})


def _dollars(value: str | float) -> float:
    try:
        dollars = float(value)
    except ValueError:
        dollars = math.nan
    if not 0 <= dollars < math.inf:
        raise click.BadParameter(f"{value!r} is not a dollar amount.")
    return dollars


@click.command()
@click.option(
    "--rate",
    "rates",
    type=click.FloatRange(min=0, min_open=True),
    multiple=True,
    default=(1.0, 10.0, 100.0),
    show_default=True,
    help="Write throughput in MB/s. Repeat the option to compare several rates.",
)
@click.option(
    "--batch-bytes",
    type=Size(1),
    default=Traffic(1).batch_bytes,
    show_default=True,
    help="Size of a record batch, as producers send it. Keyed producers often send far less "
    "than the default.",
)
@click.option(
    "--behind",
    type=click.FloatRange(min=0),
    default=0.0,
    show_default=True,
    help="Number of times each record is read from storage (cache hits do not count).",
)
@click.option(
    "--brokers", type=click.IntRange(min=1), default=3, show_default=True, help="Number of brokers."
)
@click.option(
    "--store",
    type=Word(tuple(_STORES)),
    default="etcd",
    show_default=True,
    help="The stores: etcd with S3, or PostgreSQL.",
)
@click.option(
    "--retention-hours",
    type=Duration(unit=HOUR),
    default=168.0,
    show_default=True,
    help="How long records are kept.",
)
@click.option(
    "--append-ms",
    type=Duration(min_open=True, unit=MILLISECOND),
    help="Latency of a write to the order store. Default: 4 for etcd, 2 for PostgreSQL.",
)
@click.option(
    "--put-ms",
    type=Duration(min_open=True, unit=MILLISECOND),
    help="Latency of a write to the blob store. Default: 30 for S3, 10 for PostgreSQL.",
)
@click.option(
    "--blob-linger-ms",
    type=Duration(min_open=True, unit=MILLISECOND),
    default=250.0,
    show_default=True,
    help="The blob.linger.ms of the cheaper choice, which has its blobs in S3.",
)
@click.option(
    "--prices",
    "price_list",
    type=click.Path(path_type=Path),
    callback=_price_list,
    help="A TOML file with prices. Default: AWS list prices as of the date shown in the output.",
)
@click.option(
    "--price",
    "single_prices",
    multiple=True,
    metavar="NAME=USD",
    callback=_single_prices,
    help=f"Override a price: {', '.join(_NAMES)}.",
)
@json_option
def cost(
    *,
    rates: Sequence[float],
    batch_bytes: int,
    behind: float,
    brokers: int,
    store: str,
    retention_hours: float,
    append_ms: float | None,
    put_ms: float | None,
    blob_linger_ms: float,
    price_list: PriceList,
    single_prices: dict[str, float],
    as_json: bool,
) -> None:
    """Estimate the monthly cost of a cluster.

    Shows the store requests and the bill, for default topics and for topics with blob.linger.ms,
    compared with a Kafka cluster.
    """
    prices = Prices(**price_list.dollars | single_prices)
    make_limits, bill = _STORES[store]
    limits = make_limits(brokers)
    if append_ms is not None:
        limits = replace(limits, append_s=append_ms / 1000)
    if put_ms is not None:
        limits = replace(limits, put_s=put_ms / 1000)
    retention_s = retention_hours * _HOUR_S
    columns: dict[str, dict[str, float]] = {}
    for rate in rates:
        traffic = Traffic(rate * _MB, batch_bytes, behind)
        lingering = replace(traffic, linger_s=blob_linger_ms / 1000)
        bills = {
            "Tidings": bill(traffic, limits, prices, retention_s),
            "Kafka": kafka_bill(traffic, brokers, prices, retention_s),
            _LINGERING: bill(lingering, limits, prices, retention_s),
        }
        column = columns[f"{rate:g} MB/s"] = _asked(traffic, limits, retention_s)
        for system, items in bills.items():
            column |= _named(system, items)
        for system, items in bills.items():
            clients = clients_price(lingering if system == _LINGERING else traffic, brokers, prices)
            column[f"{system} with clients, USD"] = sum(items.values()) + clients
        extras = history_bill(lingering, limits, prices) | erasure_bill(
            traffic if store == "etcd" else lingering, limits, prices
        )
        for name, dollars in extras.items():
            column[f"extra: {name}, USD"] = dollars
    _say(columns, as_json=as_json)
    if not as_json:
        say_text(f"\nPrices: {price_list.about}. Use --prices FILE to change them.")


def _asked(traffic: Traffic, limits: Limits, retention_s: float) -> dict[str, float]:
    rates = calls(traffic, limits)
    erasure_writes, erasure_gets = erasure_calls(traffic, limits, retention_s)
    million = MONTH_S / 1e6
    return {
        "order store: writes, million": rates.order_writes * million,
        "order store: reads, million": rates.order_reads * million,
        "order store: records, GB": rates.order_bytes * MONTH_S / 1e9,
        "blob store: PUT, million": rates.puts * million,
        "blob store: GET, million": rates.gets * million,
        "blob store: DELETE, million": rates.objects * million,
        "erasure passes: writes, million": erasure_writes * million,
        "erasure passes: GET, million": erasure_gets * million,
    }


def _named(system: str, bill: Bill) -> dict[str, float]:
    lines = {f"{system}: {name}, USD": dollars for name, dollars in bill.items()}
    return lines | {f"{system} total, USD": sum(bill.values())}


def _say(columns: dict[str, dict[str, float]], *, as_json: bool) -> None:
    if as_json:
        say_json({name: {**column} for name, column in columns.items()})
        return
    titles = list(next(iter(columns.values())))
    rows = [[title, *(_cell(column[title]) for column in columns.values())] for title in titles]
    say_table(("A MONTH", *columns), rows)


def _cell(figure: float) -> str:
    return f"{figure:,.0f}" if figure >= 100 else f"{figure:.3g}"
