"""What every kind of trouble is."""

from abc import ABC, abstractmethod
from typing import ClassVar

from tidings.kafka.broker import Broker
from tidings.protocol.wire.codec import Buffers
from tidings.testing.trouble.moments import At, Moment
from tidings.testing.trouble.scene import Scene


class Kind(ABC):
    """One kind of trouble."""

    name: ClassVar[str]
    """For people, and for histories."""
    at: ClassVar[At]
    """When it happens."""
    advice: ClassVar[str]
    """What an application does that bears it."""

    def fits(self, broker: Broker, moment: Moment) -> bool:
        """Whether it can happen at a moment."""
        del broker, moment
        return True

    @abstractmethod
    def words(self, moment: Moment) -> str:
        """Say what happens, in words of the application's author."""

    @abstractmethod
    async def happen(self, scene: Scene) -> Buffers:
        """Make it happen; return the answer to the request.

        Raises:
            Cut: There is none.
        """
