"""One declaration gives a setting its option and its broker config."""

from dataclasses import dataclass

import pytest

from tidings.cli.settings.serve import option_of
from tidings.inputs.config_type import ConfigType
from tidings.kafka.configs.broker_configs import _of_setting
from tidings.kafka.declarations import LONG_MAX, declarations_of, fast_fields, setting
from tidings.kafka.settings import DECLARATIONS, BrokerSettings


@dataclass(frozen=True, slots=True)
class LaterSettings(BrokerSettings):
    nap_timeout_ms: int = setting(2 * 3_600_000, "How long a broker naps.", shown_default="{}")
    nap_bytes_max: int = setting(3 * 1024**2, "The size of a nap.", shown_default="{}", fast=True)
    undeclared: int = 0


@pytest.mark.parametrize(
    ("field", "option", "shown_default", "text", "value"),
    [
        ("nap_timeout_ms", "--nap-timeout-ms", "2 hours", "1m", 60_000),
        ("nap_bytes_max", "--nap-bytes-max", "3 MiB", "2KiB", 2048),
    ],
)
def test_option_follows_from_declaration(field, option, shown_default, text, value):
    derived = option_of(declarations_of(LaterSettings)[field])
    assert (derived.opts, derived.show_default) == ([option], shown_default)
    assert derived.type.convert(text, None, None) == value


def test_broker_config_follows_from_declaration():
    declaration = DECLARATIONS["transaction_timeout_max_ms"]
    config = _of_setting(declaration)
    assert (config.name, config.default) == ("transaction.max.timeout.ms", "900000")
    assert (config.type, config.meaning) == (ConfigType.INT, declaration.meaning)
    assert _of_setting(declaration._replace(limits=(1, LONG_MAX))).type is ConfigType.LONG


def test_new_setting_is_not_fast_unless_it_says_so():
    assert fast_fields(LaterSettings) - fast_fields(BrokerSettings) == {"nap_bytes_max"}
