"""Collects the results of all rounds, and renders medians, worst rounds and ratios as Markdown."""

import re
from collections.abc import Iterable, Sequence
from statistics import median

_MORE_IS_BETTER = re.compile(r"(?:/s|/s of \d+ B|/s, \d+ at a time|share of healthy)$")


class Table:
    """Results by name and column, with one value per round."""

    def __init__(self, columns: Sequence[str], reference: str) -> None:
        """Other columns are also shown as ratios to the `reference` column."""
        self._columns = columns
        self._reference = reference
        # Keyed by name, then by column, in insertion order.
        self._figures: dict[str, dict[str, list[float]]] = {}
        self._failures: list[str] = []

    def add(self, column: str, figures: dict[str, float]) -> None:
        """Record the results of one round."""
        for name, figure in figures.items():
            self._figures.setdefault(name, {}).setdefault(column, []).append(figure)

    def add_failure(self, column: str, scenario: str, text: str) -> None:
        """Record a failed measurement."""
        failure = f"{column}, {scenario}: {' '.join(text.split())[:200]}"
        if failure not in self._failures:
            self._failures.append(failure)

    def median(self, name: str, column: str) -> float | None:
        """Return the median of a metric over all rounds, or None if it was not measured."""
        figures = self._figures.get(name, {}).get(column)
        return median(figures) if figures else None

    def medians(self, column: str) -> dict[str, float]:
        """Return the median of each metric in a column."""
        return {
            name: median(by_column[column])
            for name, by_column in self._figures.items()
            if by_column.get(column)
        }

    def increases(self, column: str, percent_max: float) -> list[str]:
        """Describe the rows in which the reference exceeds `column` by more than `percent_max`.

        A failure or a missing figure is described too, because such a row was not compared.
        """
        problems = list(self._failures) if self else ["nothing was measured"]
        for name in self._figures:
            before, now = self.median(name, column), self.median(name, self._reference)
            if before is None or now is None:
                problems.append(f"{name}: measured for only one version")
            elif now > before * (1 + percent_max / 100):
                problems.append(f"{name}: {format_figure(now)}, up {now / before - 1:.1%}")
        return problems

    def __bool__(self) -> bool:
        """Whether the table has any results."""
        return bool(self._figures or self._failures)

    def cell(self, name: str, column: str) -> str:
        """Render the median of a metric. After several rounds, the worst follows in brackets."""
        figures = self._figures.get(name, {}).get(column)
        if not figures:
            return "-"
        text = format_figure(median(figures))
        worst = min(figures) if _MORE_IS_BETTER.search(name) else max(figures)
        return f"{text} [{format_figure(worst)}]" if len(figures) > 1 else text

    def markdown(self) -> str:
        """Render the table. The ratio to the reference follows each value in parentheses."""
        lines = [markdown_table(["", *self._columns], map(self._row, self._figures))]
        if self._failures:
            lines += ["", "Failures:", "", *(f"- {failure}" for failure in self._failures)]
        return "\n".join(lines) + "\n"

    def _row(self, name: str) -> list[str]:
        divisor = self.median(name, self._reference)
        cells = []
        for column in self._columns:
            text, value = self.cell(name, column), self.median(name, column)
            has_ratio = column != self._reference
            cells.append(
                f"{text} ({value / divisor:.2g}x)"
                if has_ratio and divisor and value is not None
                else text
            )
        return [name, *cells]


def speed(name: str, figure: float) -> float:
    """Convert a rate or a duration to a number for which more is better."""
    return figure if _MORE_IS_BETTER.search(name) else 1 / figure


def markdown_table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Render a table, without a final line break."""
    lines = [markdown_row(headings), f"|{'---|' * len(headings)}", *map(markdown_row, rows)]
    return "\n".join(lines)


def markdown_row(cells: Sequence[str]) -> str:
    """Render one line of a table."""
    return "".join(f"| {cell} " if cell else "| " for cell in cells) + "|"


def format_figure(value: float) -> str:
    """Format a figure with at least three significant digits."""
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"
