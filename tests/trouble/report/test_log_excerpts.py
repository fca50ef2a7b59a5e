"""A report shows the log around the trouble, rather than the application's shutdown."""

from pathlib import Path

from tidings.trouble.report import log_excerpts
from tidings.trouble.report.log_excerpts import (
    LINE_BYTES_MAX,
    Excerpt,
    mark_end,
    mark_trouble,
    read_excerpt,
)

KILL = "--- tidings: trouble: kill ---"


def excerpt(folder: Path, *entries: str | range, includes_end: bool = False) -> Excerpt:
    """Return 8 lines of a log that has numbered lines, the marks "kill" and "end", or text."""
    with (folder / "log").open("wb") as log:
        for entry in entries:
            if isinstance(entry, range):
                log.writelines(b"%d\n" % number for number in entry)
            elif entry == "kill":
                mark_trouble(log, entry)
            elif entry == "end":
                mark_end(log)
            else:
                log.write(entry.encode())
    return read_excerpt(folder / "log", 8, includes_end=includes_end)


def test_lines_around_the_trouble_are_shown(tmp_path: Path) -> None:
    assert excerpt(tmp_path, range(50), "kill", range(50, 99), "end", range(100, 200)) == (
        ["48", "49", KILL, "50", "51", "52", "53", "54"],
        True,
    )


def test_crash_shows_both_the_trouble_and_the_last_lines(tmp_path: Path) -> None:
    lines, _ = excerpt(tmp_path, range(5), "kill", range(5, 99), "end", includes_end=True)
    assert lines == ["4", KILL, "5", "6", "…", "95", "96", "97", "98"]


def test_close_events_share_their_lines_and_the_shutdown_is_left_out(tmp_path: Path) -> None:
    lines, _ = excerpt(tmp_path, "kill", range(1), "kill", range(1, 2), "end", range(2, 9))
    assert lines == [KILL, "0", KILL, "1"]


def test_log_without_trouble_is_shown_up_to_the_shutdown(tmp_path: Path) -> None:
    assert excerpt(tmp_path, "\x1b[31mred\n", "end", range(9)) == (["red"], False)
    assert excerpt(tmp_path).lines == excerpt(tmp_path, "end").lines == []


def test_output_that_was_buffered_until_the_shutdown_is_shown(tmp_path: Path) -> None:
    assert excerpt(tmp_path, "kill", "end", "late\n").lines[::2] == [KILL, "late"]


def test_endless_line_is_cut(tmp_path: Path) -> None:
    lines, _ = excerpt(tmp_path, "x" * 100_000, "kill", "y" * 100_000)
    assert len("".join(lines)) <= 8 * LINE_BYTES_MAX


def test_warnings_are_limited_to_the_period_and_deduplicated(tmp_path) -> None:
    retries = "".join(
        f"12:00:0{n} ERROR 7 --- Record in retry\njava.sql.SQLException: reset\n\tat a.Error.b()\n"
        for n in range(9)
    )
    parts = (
        "WARN an old setting\n",
        f"{retries}INFO no error so far\n12:00:09 ERROR 7 --- Backoff exhausted for orders-0@3\n",
        "WARN after the commit\n",
    )
    (log := tmp_path / "log").write_text("".join(parts))
    sizes = [(at_s, len("".join(parts[: at_s // 10]))) for at_s in (10, 20, 30)]
    assert log_excerpts.read_warnings(log, sizes, 15, 19.9) == [
        "12:00:08 ERROR 7 --- Record in retry",
        "java.sql.SQLException: reset",
        "12:00:09 ERROR 7 --- Backoff exhausted for orders-0@3",
    ]
