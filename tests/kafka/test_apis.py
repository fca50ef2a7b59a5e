from itertools import pairwise

import pytest
from kio.schema.index import api_key_map

from tidings.kafka.apis import API_OF_KEY, APIS, Api
from tidings.kafka.handlers import produce_codec
from tidings.protocol.wire import fetch_request, fetch_response, produce_response
from tidings.protocol.wire.codec import FETCH_KEY, PRODUCE_KEY
from tidings.protocol.wire.schema import request_class


def test_api_table_has_unique_sorted_keys() -> None:
    assert all(previous.key < following.key for previous, following in pairwise(APIS))


@pytest.mark.parametrize("api", APIS, ids=[api.module for api in APIS])
def test_api_table_matches_the_kio_schemas(api: Api) -> None:
    assert api_key_map[api.key] == api.module
    assert api.lowest <= api.highest
    assert api.advertised_from is None or api.advertised_from < api.lowest
    for version in (api.lowest, api.highest):
        assert request_class(api.module, version).__api_key__ == api.key


@pytest.mark.parametrize(
    ("key", "versions", "lowest"),
    [
        (PRODUCE_KEY, produce_codec.VERSIONS, None),
        (PRODUCE_KEY, produce_response.VERSIONS, None),
        (FETCH_KEY, fetch_request.VERSIONS, fetch_response.TOPIC_IDS_FROM),
        (FETCH_KEY, fetch_response.VERSIONS, None),
    ],
    ids=["produce_codec", "produce_response", "fetch_request", "fetch_response"],
)
def test_handwritten_codec_covers_all_supported_versions(
    key: int, versions: range, lowest: int | None
) -> None:
    """On failure, check the codec against the new version's schema and extend its `VERSIONS`."""
    api = API_OF_KEY[key]
    assert versions == range(lowest or api.lowest, api.highest + 1)
