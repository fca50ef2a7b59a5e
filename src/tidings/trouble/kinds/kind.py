"""The base classes of all kinds of trouble."""

from abc import ABC, abstractmethod
from enum import Enum, auto
from typing import ClassVar

from kio.schema.errors import ErrorCode

from tidings.protocol.wire.codec import Buffers
from tidings.trouble.cluster.exchange import Exchange
from tidings.trouble.cluster.model import Cluster
from tidings.trouble.cluster.moments import At, Moment
from tidings.trouble.relays.relay import RelayedRequest


class Effect(Enum):
    """An event's effect on records, which determines which client reactions are watched for."""

    NONE = auto()
    WRITE_DROPPED = auto()
    ACKNOWLEDGEMENT_DROPPED = auto()
    APPLICATION_KILLED = auto()
    RECORDS_ABORTED = auto()


class KindRole(Enum):
    """How a kind of trouble combines with others in one run; see `targeting`."""

    MINOR = auto()
    """The client library usually handles it."""
    REPEATS = auto()
    """Records may be delivered again, which would hide the loss of a record."""
    MAY_LOSE = auto()
    """A request fails or waits, and the application may drop its record."""
    ALONE = auto()
    """The kind needs a run without `REPEATS` and `MAY_LOSE`, because they could hide each other."""


class Kind(ABC):
    """A kind of trouble. Several instances with the same name are variants of one kind."""

    name: ClassVar[str]
    """The kind's name in reports, histories and the `exclude` option."""
    at: At
    effect = Effect.NONE
    role: ClassVar[KindRole] = KindRole.MINOR
    variant = ""
    aspect = ""
    """Variants with different aspects reveal different bugs, so each aspect has to be tried."""
    combines: ClassVar[bool] = True
    """For a layout of the input: whether any run may have the layout, as it hides no loss."""
    weight: ClassVar[float] = 1.0
    """How often the kind is drawn, relative to the other kinds that fit a moment."""
    needs_backlog: ClassVar[bool] = False
    """Whether the kind matters only while the application holds many unprocessed records.

    Such pairs are `directed_runs` if a search has enough runs, and otherwise come early in a run.
    """
    is_tried_once: ClassVar[bool] = False
    """Whether the trouble takes so long that it is tried at only one step of each dependency."""
    harms_alone: ClassVar[bool] = True
    """False if the kind only changes the effect of other trouble."""

    def fits(self, cluster: Cluster, moment: Moment) -> bool:
        """Whether a Kafka cluster could cause this trouble at a moment."""
        del cluster, moment
        return True

    @abstractmethod
    def describe(self, cluster: Cluster, moment: Moment) -> str:
        """Describe the event from the application's point of view, before it is applied."""


class RequestKind(Kind):
    """Trouble that happens to a request."""

    @abstractmethod
    async def apply(self, exchange: Exchange, moment: Moment) -> Buffers:
        """Cause the trouble, and return the response.

        Raises:
            Disconnect: The client gets no response.
        """


class DependencyKind(Kind):
    """Trouble that happens to a request to a dependency."""

    at = At.DEPENDENCY

    @abstractmethod
    async def apply(self, call: RelayedRequest) -> None:
        """Cause the trouble. Afterwards the request is forwarded, unless that has been done.

        Raises:
            ConnectionError: The connection closes.
        """


class ErrorKind(RequestKind):
    """Trouble with one variant for each error code."""

    def __init__(self, at: At, code: ErrorCode) -> None:
        self.at = at
        self.code = code
        self.variant = code.name.upper()
