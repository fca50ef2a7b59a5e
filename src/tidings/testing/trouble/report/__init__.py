"""A page about one run of an application: what it promised, what broke, and all that happened.

`page` puts it together from the parts of `tidings.challenge.workbench.report`. `stories` finds the
events that explain a broken promise, and `telling` puts events into words. `packing` packs events
into the page, where `assets/lanes.js` draws them.
"""

from tidings.testing.trouble.report.page import render_report, write_report

__all__ = ["render_report", "write_report"]
