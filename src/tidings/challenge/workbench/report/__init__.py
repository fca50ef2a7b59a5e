"""The report of a run: a single self-contained HTML file.

`load` reads a run into a `record`, and `page` assembles the report. Most of the report is rendered
here as SVG; the browser draws only the message diagram. The size of every part is bounded.

- `story` explains an anomaly, and `diagram` draws it.
- `charts` plots the values of `series` over time, and marks the `fault_periods`.
- `offsets` plots the offsets of individual keys.
- `messages` packs messages for the browser.
- `compare` shows several runs side by side.
"""
