"""Generates the reference pages, the command-line help and the message types: `make generated`."""

from collections.abc import Callable

from docs.generators import (
    apis,
    configs,
    erasure,
    messages,
    outline,
    settings,
    store_checks,
    structures,
)

GENERATED_FILES: dict[str, Callable[[], str]] = {
    "docs/guides/erasing.md": erasure.page,
    "docs/reference/kafka-support.md": apis.page,
    "docs/reference/configs.md": configs.page,
    "docs/reference/settings.md": settings.page,
    "docs/reference/store-checks.md": store_checks.page,
    "docs/stored-structures.md": structures.page,
    "src/tidings/cli/outline.json": outline.outline_text,
    "src/tidings/client/messages.pyi": messages.client_stub,
    "src/tidings/kafka/messages.pyi": messages.broker_stub,
}
"""The function that returns each file's content, by its path in the checkout."""
