"""The console changes the cluster's defaults, also where a single broker has a value of its own."""

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from tests.support.servers.consoles import WAIT_TIMEOUT_S, running_console
from tidings.testing import broker

pytestmark = pytest.mark.real


@pytest.mark.extended
def test_change_and_reset_replace_the_value_of_a_single_broker():
    with broker() as kafka, running_console("-b", kafka.bootstrap_servers) as console:
        admin = AdminClient({"bootstrap.servers": kafka.bootstrap_servers})
        own = ConfigEntry("num.partitions", "4", incremental_operation=AlterConfigOpType.SET)
        for value, expected in [("7", "7"), (None, "1")]:
            resource = ConfigResource("broker", "1", incremental_configs=[own])
            admin.incremental_alter_configs([resource])[resource].result(WAIT_TIMEOUT_S)
            console.send("PATCH", "brokers/configs", {"configs": {"num.partitions": value}})
            values = {
                row["name"]: row["value"] for row in console.get("brokers/configs")["configs"]
            }
            assert values["num.partitions"] == expected
