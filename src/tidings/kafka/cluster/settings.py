"""Limits and intervals of a broker in a cluster."""

from dataclasses import dataclass

PREFERENCES_MAX = 100_000
"""The maximum number of partitions and groups whose preferred broker is cached."""

DISCOVERY_BEATS = 1.5
"""For how many heartbeat intervals a starting broker waits for the other registrations to move."""

TURN_ROUND_TRIPS = 4
"""The round trips that a starting broker allows for each broker's turn at the cell."""

WRITE_ROUND_TRIPS = 10
"""The round trips that a stopping broker allows for its requests in flight."""

STOPPING_SLACK_S_MAX = 6.0
"""The most that a slow store adds to each of the two steps of a stop: leaving, and draining."""

REVIEW_INTERVAL_S = 0.25
"""How often a broker checks whether others may have taken over its partitions."""


@dataclass(frozen=True, slots=True)
class PresenceSettings:
    """Timeouts and intervals of failure detection."""

    beat_interval_s: float = 1.0
    """How often a broker writes its heartbeat and reads those of the other brokers."""

    session_s: float = 8.0
    """A broker is considered dead after this long without a heartbeat.

    This is longer than a leader election in the order store.
    """

    unlinked_session_s: float = 3.0
    """A shorter session timeout, used for a broker whose peer connection is also down."""

    forget_s: float = 60.0
    """A broker's registration is deleted after this long without a heartbeat."""

    absent_s: float = 600.0
    """How long a departed broker is remembered as absent, because it may be restarting."""

    introduction_s: float = 3.0
    """How long a starting broker waits for the others to list it, besides their round trips."""

    introduction_poll_s: float = 0.05
    """How often brokers read the registrations while one of them is starting."""

    hurry_s: float = 3.0
    """For how long a broker reads that often after it has noticed a starting one."""

    leave_timeout_s: float = 2.0
    """How long a stopping broker tries to remove its registration, besides its round trips."""

    @property
    def gap_s_max(self) -> float:
        """The longest time between two reads of the registrations that counts as silence."""
        return 2 * self.beat_interval_s
