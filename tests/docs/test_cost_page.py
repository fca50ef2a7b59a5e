"""Price files of `tidings cost`, as described in docs/explanation/cost.md."""

import re
from dataclasses import fields
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from tests import ROOT
from tidings.cli.operations.cost import cost
from tidings.kafka.cluster.prices import Prices

PAGE = ROOT / "docs" / "explanation" / "cost.md"


def run_with_prices(folder: Path, prices: str) -> Result:
    file = folder / "prices.toml"
    file.write_text(prices)
    return CliRunner().invoke(cost, ["--prices", str(file), "--rate", "10"])


def test_price_file_overrides_defaults(tmp_path: Path) -> None:
    (example,) = re.findall(r"```toml\n(.*?)```", PAGE.read_text(), re.DOTALL)
    output = run_with_prices(tmp_path, example).output
    assert re.search(r"Tidings: between zones, USD +0\n", output)
    assert re.search(r"Tidings: machines, USD +630\n", output)
    assert "Prices: the list of our provider, December 2026." in output


def test_output_shows_date_of_default_prices() -> None:
    assert re.search(r"Prices: .* of 20\d\d", CliRunner().invoke(cost, []).output)


def test_default_prices_cover_every_item() -> None:
    price_file = (ROOT / "src" / "tidings" / "cli" / "operations" / "prices.toml").read_text()
    assert re.findall(r"^(\w+) = [\d.]+ ", price_file, re.MULTILINE) == [
        field.name for field in fields(Prices)
    ]


@pytest.mark.parametrize(
    ("prices", "message"),
    [
        ("zone = 1", "Valid names: million_puts"),
        ("zone_gb = 'much'", "is not a dollar amount"),
        ("zone_gb = nan", "is not a dollar amount"),
        ("zone_gb = true", "is not a dollar amount"),
        ("zone_gb 1", "is not valid TOML"),
    ],
)
def test_invalid_price_file_is_rejected(tmp_path: Path, prices: str, message: str) -> None:
    result = run_with_prices(tmp_path, prices)
    assert result.exit_code == 2
    assert message in " ".join(result.output.replace("\u2502", "").split())
