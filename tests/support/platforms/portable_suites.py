"""The tests that also run on macOS and Windows, as pytest arguments relative to `tests`."""

SUITES = {
    "stores": [
        "stores/test_contract.py",
        "stores/test_folder.py",
        "stores/files/test_store.py::test_continuously_read_blob_can_be_deleted",
        "-k",
        "sqlite or file or folder",
    ],
    "library": ["embedded/test_folder.py", "-k", "not closed_to_other_users"],
    "broker in a test": ["testing/test_broker_in_a_test.py"],
    "served": [
        "kafka/test_serve.py",
        "-k",
        "sigterm_with_a_client or ctrl_c or what_a_killed_broker or folder_in_use or port_in_use",
    ],
}
