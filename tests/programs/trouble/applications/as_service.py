"""Runs a Python application as a process. Arguments: its client library, and its name."""

import importlib
import os
import signal
import sys
import threading
import traceback

if __name__ == "__main__":
    module = importlib.import_module(f"{__package__}.with_{sys.argv[1].replace('-', '_')}")
    stop = threading.Event()
    signal.signal(signal.SIGTERM, lambda *_: stop.set())
    try:
        getattr(module, sys.argv[2])(os.environ["KAFKA_BOOTSTRAP_SERVERS"], stop)
    except Exception:  # noqa: BLE001 -- a client's threads must not keep a crashed process alive
        traceback.print_exc()
        os._exit(1)
