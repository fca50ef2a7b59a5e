"""Looks up S3 options as obstore does: in the URL, then in a variable with the prefix `AWS_`."""

import os
from collections.abc import Mapping

_TRUE = ("1", "true", "on", "yes", "y")


def option(options: Mapping[str, str], *names: str) -> str:
    """Return the first of these options that is set, or an empty string."""
    in_url = {key.lower().removeprefix("aws_"): value for key, value in options.items()}
    values = (in_url.get(name) or os.environ.get(f"AWS_{name.upper()}") for name in names)
    return next(filter(None, values), "")


def is_true(options: Mapping[str, str], name: str) -> bool:
    """Whether a boolean option is on."""
    return option(options, name).lower() in _TRUE
