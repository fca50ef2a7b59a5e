"""Builds a self-contained HTML page with the style shared by all reports."""

from importlib.resources import files

from tidings.web.markup import Markup, tag


def document(title: str, *content: Markup, script: str = "") -> str:
    """Return a complete page, with its style sheet and script inline."""
    style = (files("tidings.web") / "page.css").read_text(encoding="utf-8")
    head = tag(
        "head",
        Markup('<meta charset="utf-8">'),
        Markup('<meta name="viewport" content="width=device-width, initial-scale=1">'),
        Markup('<meta name="color-scheme" content="light dark">'),
        # An empty icon stops browsers from requesting a favicon; there is no server.
        Markup('<link rel="icon" href="data:,">'),
        tag("title", title),
        tag("style", Markup(style)),
    )
    scripts = [tag("script", Markup(script))] if script else []
    body = tag("body", tag("main", *content), *scripts)
    return f'<!doctype html>\n<html lang="en">{head}{body}</html>\n'
