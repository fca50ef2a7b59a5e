"""Retries the single calls of a check of the stores, which would otherwise begin again."""

from random import Random

from tidings.deployment.ownership import StorePair
from tidings.engine.retries import Retries, RetryingBlobStore
from tidings.engine.settings import Settings
from tidings.store_wrappers import (
    OrderStoreWrapper,
)


def retrying(stores: StorePair, rng: Random) -> StorePair:
    """Return stores whose calls, except for appends, fail only if their retries do.

    A swap that was repeated may return False although it has taken effect.
    """
    retries = Retries(Settings(), rng)
    order = OrderStoreWrapper(stores.order, retries.around)
    return stores._replace(order=order, blobs=RetryingBlobStore(stores.blobs, retries))
