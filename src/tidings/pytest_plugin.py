"""The entry point for pytest, which loads the plugins of the test broker and of trouble.

Every pytest session loads them, even one that has nothing to do with Kafka.
"""

import pytest

pytest_plugins = ["tidings.testing.pytest_plugin"]

if hasattr(pytest, "StashKey"):  # since pytest 7.0; with an older one, the fixtures say so
    pytest_plugins.append("tidings.trouble.runs.pytest_plugin")
