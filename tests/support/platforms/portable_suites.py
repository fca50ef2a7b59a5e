"""The tests that also run on macOS and Windows, as pytest arguments relative to `tests`."""

SUITES = {
    "stores": [
        "testing/contract/test_contract.py",
        "stores/test_folder.py",
        "stores/files/test_store.py::test_blob_can_be_deleted_during_concurrent_reads",
        "-k",
        "sqlite or file or folder",
    ],
    "library": ["embedded/test_folder.py", "-k", "not closed_to_other_users"],
    "broker in a test": ["testing/test_broker_in_a_test.py"],
    "served": [
        "kafka/test_serve.py",
        "-k",
        "closes_client_connections or sigint or survive_sigkill or folder_in_use or port_in_use",
    ],
}
