"""Builds HTML and SVG from strings; this is the only place that escapes text."""

from html import escape

Attribute = str | float | int | None


class Markup(str):
    """A string that is already HTML or SVG, and must not be escaped again."""

    __slots__ = ()


def tag(name: str, *content: str, **attributes: Attribute) -> Markup:
    """Return an HTML or SVG element.

    Args:
        name: The tag name.
        content: The children, in order. Strings are escaped unless they are `Markup`.
        attributes: The attributes. `class_` becomes `class`, other underscores become hyphens, and
            None values are omitted.
    """
    shown = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{_attribute(value)}"'
        for key, value in attributes.items()
        if value is not None
    )
    return Markup(f"<{name}{shown}>{join(*content)}</{name}>")


def join(*content: str) -> Markup:
    """Concatenate strings, escaping those that are not `Markup`."""
    return Markup(
        "".join(
            piece if isinstance(piece, Markup) else escape(piece, quote=False) for piece in content
        )
    )


def _attribute(value: str | float) -> str:
    if isinstance(value, float):
        return f"{value:.2f}".rstrip("0").rstrip(".")
    return escape(str(value))
