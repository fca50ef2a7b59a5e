"""Tracks how the application looks for its topics in a baseline."""

from collections.abc import Collection

from tidings.trouble.wire.messages import ClientRequest


class TopicRequests:
    """The evidence that an application has a producer, or needs a topic that does not exist."""

    def __init__(self) -> None:
        self.apis: set[str] = set()
        """The APIs that the application has used."""
        self.listing_count = 0
        """How many requests have asked for all topics, which does not show the one they need."""
        self.listings_at_work = 0
        """How many of those came after the start. Many consumers list all topics to start."""
        self.last_creation_s: float | None = None
        """When the latest topic appeared; None if all preceded the application's first request."""
        self._topic_count = 0

    @property
    def has_only_handshakes(self) -> bool:
        """Whether the application has not got past connecting, as if it needed SASL or TLS."""
        return self.apis <= {"api_versions", "sasl_handshake"}

    def note(
        self, request: ClientRequest, topics: Collection[str], now_s: float, *, is_working: bool
    ) -> None:
        """Note a request, given the existing topics and whether any process has had records."""
        if self.apis and len(topics) > self._topic_count:
            self.last_creation_s = now_s
        self._topic_count = len(topics)
        self.apis.add(request.module)
        if request.module != "metadata":
            return
        names = [topic.name for topic in request.body.topics or () if topic.name]
        if request.body.topics is None or not (names or request.version):
            self.listing_count += 1
            self.listings_at_work += is_working
