"""Generates the table at the end of docs/guides/erasing.md, from what `tidings erase` prints."""

from pathlib import Path

from tidings.client.erasure_remainders import ERASE_AGAIN, Remainder

_HEAD = "| what stays | what removes it |\n|---|---|\n"


def page() -> str:
    """Return the guide with a current table."""
    text = (Path(__file__).parents[1] / "guides" / "erasing.md").read_text(encoding="utf-8")
    return text[: text.index(_HEAD)] + _HEAD + "".join(map(_row, Remainder))


def _row(remainder: Remainder) -> str:
    what = remainder.what.format(topic="TOPIC", time="TIME")
    remedy = remainder.remedy.format(again=ERASE_AGAIN)
    return f"| {what}. | {remedy[0].upper()}{remedy[1:]}. |\n"
