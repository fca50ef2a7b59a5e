"""What `tidings serve` does with a Kafka configuration, besides translating it to settings."""

import logging
import os
from dataclasses import replace

from tidings.inputs.container_network import read_container_network
from tidings.kafka.settings import BrokerSettings
from tidings.kafka_config.translation import Translation

logger = logging.getLogger(__name__)


def apply_translation(
    translation: Translation, settings: BrokerSettings, *, is_container: bool, is_alone: bool
) -> BrokerSettings:
    """Return the settings with the values that have no option, and log the ignored properties.

    Raises:
        UsageError: The configuration describes a cluster, but the broker has no shared stores.
    """
    if is_alone and (doubt := translation.cluster_signs.check_alone()):
        logger.warning("%s", doubt)
    if translation.ignored.harmless:
        logger.info("ignored Kafka settings: %s", ", ".join(translation.ignored.harmless))
    for warning in translation.ignored.warnings:
        logger.warning("%s", warning)
    # Kubernetes routes to every pod's own address, from any network.
    has_published_ports = is_container and "KUBERNETES_SERVICE_HOST" not in os.environ
    return replace(
        settings,
        declared_topics=translation.topics,
        container_network=read_container_network() if has_published_ports else None,
    )
