"""Decides which clients of a cluster get no leader epoch; decision 0019 has the reasons.

The epoch never rises, because every broker can append. librdkafka 2.4 to 2.6 therefore follows a
new leader only if it has never seen an epoch. An application can replace the name and version of
its librdkafka, so an unknown name counts as librdkafka if the request versions fit.
"""

import re

from tidings.kafka.handlers.api_versions import is_librdkafka

HIDDEN_SINCE_METADATA_VERSION = 10
"""librdkafka 2.2 and earlier use lower versions, whatever name they send."""

_LIBRDKAFKA_API_VERSIONS = 3
"""The version of librdkafka's ApiVersions request."""

_RELEASES_WITH_EPOCHS = ((2, 1), (2, 2), (2, 3))
"""Their consumers ignore every new leader without an epoch if they have once seen an epoch."""

_RELEASE = re.compile(r"(\d{1,4})\.(\d{1,4})\.\d")
_OTHER_LIBRARIES = re.compile(r"(apache-kafka-java|kgo|sarama|kafka-python|aiokafka) ")


def needs_hidden_epoch(software: str, api_versions_version: int) -> bool:
    """Whether a client may be librdkafka 2.4 or later. `software` is its name and version."""
    if not is_librdkafka(software):
        is_unknown = _OTHER_LIBRARIES.match(software) is None
        return is_unknown and api_versions_version == _LIBRDKAFKA_API_VERSIONS
    # A binding that sends its own version puts that of librdkafka last.
    releases = _RELEASE.findall(software)
    return not releases or tuple(map(int, releases[-1])) not in _RELEASES_WITH_EPOCHS
