"""Looks up the topic configs on which kinds of trouble depend."""

from tidings.testing.trouble.cluster import Cluster


def topic_config(cluster: Cluster, topic: str, name: str) -> str | None:
    """Return a config that was set for the topic or for the cluster; None if it has its default."""
    stored = cluster.broker.log.state.topics.get(topic)
    own = stored.configs.get(name) if stored else None
    return own or cluster.broker.configs.topic_defaults.get(name)
