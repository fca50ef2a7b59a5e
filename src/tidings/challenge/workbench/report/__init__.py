"""The report of a run: one HTML file that needs no network.

`load` reads a run into a `record`, and `page` puts the report together. Most of it is drawn here,
as SVG; the browser draws only the message diagram. Everything is bounded.

- `story` explains an anomaly, and `picture` draws it.
- `charts` draws values over time, from `series`, and marks the `spells` of faults.
- `offsets` draws the offsets of single keys.
- `messages` packs messages for the browser.
- `compare` puts several runs side by side.
"""
