"""Counts the rows that need the column `raw` when a data set is loaded into a topic.

    python benchmarks/public_data.py FILE...

Each file contains a JSON array of records, GeoJSON features, or the examples of
@octokit/webhooks-examples. All records of a file are converted as one table commit.

Without hints, 12 of the 329 webhooks in @octokit/webhooks-examples 7.6.1 need `raw`, mostly for
times that are a string or a number. In vega-datasets 3.3.1, so do 9 of 3,201 movies, whose titles
are numbers, and none of 2,457 earthquakes, cars and penguins. Smaller commits can do worse: with a
hundred cars in each, 139 rows have `raw` until the table is rebuilt.
"""

import json
import sys
from pathlib import Path

import pyarrow as pa

from tidings.data.columns.batches import RAW
from tidings.data.columns.column import ColumnPurpose
from tidings.data.columns.converter import Converter
from tidings.data.columns.registered.schemas import Schemas
from tidings.data.schemas.catalog import Catalog


def load(file: Path) -> pa.RecordBatch:
    """Return the records of a file as the values of a topic."""
    content = json.loads(file.read_bytes())
    items = content["features"] if isinstance(content, dict) else content
    values = [value for item in items for value in item.get("examples", [item])]
    rows = [{"time": 0, "headers": [], "value": json.dumps(value).encode()} for value in values]
    return pa.RecordBatch.from_pylist(rows, RAW)


def rows_with_raw(records: pa.RecordBatch, target: ColumnPurpose) -> int:
    """Convert records, and return how many do not fit the inferred column types."""
    converter = Converter("data", Schemas(Catalog), target)
    converter.learn([records])
    converter.until_stable(lambda: list(converter.convert(records)))
    return converter.misfits["value"]


def main() -> None:
    """Print a line for each file."""
    for file in map(Path, sys.argv[1:]):
        records = load(file)
        counts = (
            f"{target.name.lower()} {rows_with_raw(records, target)}" for target in ColumnPurpose
        )
        print(f"{file.name}: {len(records)} records; with raw: {', '.join(counts)}")


if __name__ == "__main__":
    main()
