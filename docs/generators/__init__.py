"""Generates the reference pages and the command-line help from the source: `make generated`."""

from collections.abc import Callable

from docs.generators import apis, configs, erasure, outline, settings, store_checks, structures

GENERATED_FILES: dict[str, Callable[[], str]] = {
    "docs/guides/erasing.md": erasure.page,
    "docs/reference/kafka-support.md": apis.page,
    "docs/reference/configs.md": configs.page,
    "docs/reference/settings.md": settings.page,
    "docs/reference/store-checks.md": store_checks.page,
    "docs/stored-structures.md": structures.page,
    "src/tidings/cli/outline.json": outline.outline_text,
}
"""The function that returns each file's content, by its path in the checkout."""
