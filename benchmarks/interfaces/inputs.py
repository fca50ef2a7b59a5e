"""The records of the benchmark, and the files that hold them."""

import json
from pathlib import Path
from random import Random
from typing import NamedTuple

import duckdb

SAMPLE_DIVISOR = 5
"""The rows with schemas or HTTP use this share of the records."""


class Shape(NamedTuple):
    """A kind of input."""

    note_bytes: int = 50
    """The average size of each record's text. Without it, records have only two short fields."""
    options: str = ""
    """What `tidings produce` and kcat both get."""
    partitions: int = 6
    divisor: int = 1
    """The number of records is divided by this."""


SHAPES = {
    "usual": Shape(),
    "tiny": Shape(note_bytes=0),
    "100kB": Shape(note_bytes=100_000, divisor=500),
    "headers": Shape(options="-H trace=4bf92f3577b34da6 -H source=shop -H version=2"),
    "zstd": Shape(options="-z zstd"),
    "1000-partitions": Shape(partitions=1000),
}


def write_inputs(folder: Path, shape: Shape, count: int) -> None:
    """Write the same orders as JSON Lines, with and without keys, and as CSV and Parquet."""
    rng = Random(2)
    words = ["".join(rng.choices("abcdefghijklmnop", k=rng.randrange(2, 9))) for _ in range(500)]
    text = " ".join(rng.choices(words, k=100_000))
    with (
        (folder / "orders.jsonl").open("w") as plain,
        (folder / "keyed.txt").open("w") as keyed,
        (folder / "sample.jsonl").open("w") as sample,
    ):
        for number in range(count):
            # Each input has the customer that the searches look for.
            customer = f"c{rng.randrange(10_000, 60_000) if number else 47110}"
            order = {"city": rng.choice(["Köln", "Oslo", "Lima"]), "total": rng.randrange(50_000)}
            if shape.note_bytes:
                start = rng.randrange(len(text) // 2)
                note = text[start : start + rng.randrange(2 * shape.note_bytes)]
                order |= {"id": number, "customer": customer, "note": note}
            line = json.dumps(order, ensure_ascii=False)
            plain.write(f"{line}\n")
            keyed.write(f"{customer}\t{line}\n")
            if number < count // SAMPLE_DIVISOR:
                sample.write(f"{line}\n")
    if shape == Shape():
        for source, target in (("orders", "csv"), ("orders", "parquet"), ("sample", "csv")):
            rows = duckdb.read_json(str(folder / f"{source}.jsonl"))
            getattr(rows, f"write_{target}")(str(folder / f"{source}.{target}"))
