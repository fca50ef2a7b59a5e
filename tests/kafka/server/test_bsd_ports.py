"""On BSD and macOS, a listener does not take the clients of another server."""

import errno
import socket

import pytest

from tidings.errors import InvalidRequest
from tidings.kafka.server import listeners


@pytest.mark.parametrize(("theirs", "ours"), [("0.0.0.0", "127.0.0.1"), ("127.0.0.1", "0.0.0.0")])
def test_port_that_overlaps_another_server_is_refused(monkeypatch, theirs, ours):
    real_bind = socket.socket.bind

    def bind_like_bsd(self, address):
        if address == (theirs, 9092):
            raise OSError(errno.EADDRINUSE, "Address already in use")
        real_bind(self, ("127.0.0.1", 0))

    monkeypatch.setattr(socket.socket, "bind", bind_like_bsd)
    monkeypatch.setattr(listeners, "_ALLOWS_OVERLAP", True)
    listeners.listen(ours, 9093).close()
    with pytest.raises(InvalidRequest, match="already in use"):
        listeners.listen_or_explain(ours, 9092, "--port")
