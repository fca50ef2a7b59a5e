"""The HTML report of one run: the verdicts, their violations, and a timeline of all events.

`page` assembles it. `stories` selects the events that explain a violation, and `sentences`
describes events. `packing` embeds the events in the page, where `assets/lanes.js` draws them.
`log_excerpts` selects the lines of the application's log that a report shows.
"""

from tidings.trouble.report.page import render_report, write_report

__all__ = ["render_report", "write_report"]
