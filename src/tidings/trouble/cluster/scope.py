"""Limits trouble to some kinds, and keeps it away from a test's own clients, topics and groups."""

from collections.abc import Iterable
from fnmatch import fnmatchcase
from typing import NamedTuple

OUTAGE_S = 12.0
"""The default duration of an outage, which outlasts a delivery timeout of 10 s."""


class Scope(NamedTuple):
    """The limits of trouble. Exemptions are shell patterns, such as `test-*`."""

    exempt_clients: tuple[str, ...] = ()
    exempt_topics: tuple[str, ...] = ()
    exempt_groups: tuple[str, ...] = ()
    excluded_kinds: frozenset[str] = frozenset()
    triggers_known_bugs: bool = False
    """Whether to cause trouble that hits open bugs of client `libraries`."""
    outage_s: float = 0.0
    """How long a partition may reject all writes; with 0, there is no such outage."""

    def exempts_client(self, client_id: str) -> bool:
        """Whether a client id is exempt."""
        return _matches(client_id, self.exempt_clients)

    def exempts_topic(self, topic: str) -> bool:
        """Whether a topic is exempt."""
        return _matches(topic, self.exempt_topics)

    def exempts_group(self, group_id: str) -> bool:
        """Whether a consumer group is exempt."""
        return _matches(group_id, self.exempt_groups)


UNLIMITED = Scope()


def _matches(name: str, patterns: Iterable[str]) -> bool:
    return any(name == pattern or fnmatchcase(name, pattern) for pattern in patterns)
