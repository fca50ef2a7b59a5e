"""The API versions that the broker supports, so that tests cover new versions automatically."""

from tidings.kafka.apis import APIS


def versions_of(module: str, *, since: int = 0) -> range:
    """Return the supported versions of an API, from `since` on. `module` is kio's name."""
    (api,) = [candidate for candidate in APIS if candidate.module == module]
    return range(max(api.lowest, since), api.highest + 1)
