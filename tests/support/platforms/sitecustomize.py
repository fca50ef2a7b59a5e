"""Applies the platform emulation at interpreter startup, so that child processes use it too."""

import os
import traceback

if "IMITATED" in os.environ:
    try:
        import emulation  # noqa: F401 - the import installs it
    except Exception:  # noqa: BLE001 - else the tests would run unemulated
        traceback.print_exc()
        os._exit(3)
