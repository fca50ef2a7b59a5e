"""Keeps passwords and other secrets out of all that a search prints or saves.

`positions` finds a secret by the syntax around it, and `values` finds the secrets that the search
knows anywhere in a text. `masking` replaces both.
"""

from tidings.trouble.passwords.masking import masked, masker, shell_line
from tidings.trouble.passwords.values import remember

__all__ = ["masked", "masker", "remember", "shell_line"]
