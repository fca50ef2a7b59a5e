"""An error repeats at most the beginning of a long argument."""

import click
import pytest
from click.testing import CliRunner

from tidings.cli import main
from tidings.cli.error_messages import tidy_errors
from tidings.image.tools import load_tool

LONG = {
    "word": "Begin" + "x" * 100_000,
    "text": "Begin " + " ".join(f"It's {number}\n" for number in range(10_000)),
}


@pytest.fixture
def kafka(module_broker):
    return module_broker


@pytest.mark.real
@pytest.mark.parametrize("kind", LONG)
@pytest.mark.parametrize(
    "line",
    [
        "{}",
        "--{}",
        "consume a --{}",
        "consume a --from {}",
        "consume a --count={}",
        "consume a --where {}",
        "consume a --format {}",
        "produce a --file {}",
        "produce a --compression {}",
        "topics list {}",
        "topics create a --config {}",
        "topics create a --config retention.ms=1{}",
        "groups reset g --all-topics --to {}",
    ],
)
def test_error_is_short(kafka, line, kind):
    words = [word.format(LONG[kind]) for word in line.split()]
    result = CliRunner().invoke(main, words, env={"TIDINGS_BROKER": kafka.bootstrap_servers})
    assert isinstance(result.exception, SystemExit)
    assert 0 < len(result.stderr) < 1000


def test_error_of_kafkas_tool_is_short():
    result = CliRunner().invoke(load_tool("kafka-topics"), ["--partitions", LONG["word"]])
    assert "Begin" in result.stderr
    assert len(result.stderr) < 1000


def test_advice_with_a_long_argument_stays_whole():
    position = ",".join(f"{number}:5" for number in range(1000))
    message = f"Continue with --resume-at {position} or run `tidings groups describe {position}`."
    with pytest.raises(click.ClickException) as raised, tidy_errors([position]):
        raise click.ClickException(message)
    assert raised.value.message == message
