"""The gRPC channels to the members, which use the current TLS files for each new connection.

gRPC takes certificates only when a channel is created. So a channel without a connection is
replaced if the files have changed. An open connection is left alone, because etcd checks a
certificate only during the handshake.
"""

import asyncio
import ssl
from collections import deque
from collections.abc import Mapping

import grpc
import grpc.aio

from tidings.errors import InvalidRequest
from tidings.stores.credential_files import Renewed
from tidings.stores.etcd.address import EtcdAddress

CHANNEL_OPTIONS: Mapping[str, int] = {
    # gRPC must not retry calls on its own.
    "grpc.enable_retries": 0,
    # A response may contain many entries.
    "grpc.max_receive_message_length": -1,
    "grpc.initial_reconnect_backoff_ms": 100,
    # Despite its name, this is the timeout of a connection attempt. That takes up to four round
    # trips, and continues while calls fail over to other members.
    "grpc.min_reconnect_backoff_ms": 10_000,
    "grpc.max_reconnect_backoff_ms": 1000,
    # A connection that was silently lost fails within 11 s. etcd allows one ping in 5 s, and only
    # during a call or a watch.
    "grpc.keepalive_time_ms": 6000,
    "grpc.keepalive_timeout_ms": 5000,
    "grpc.http2.ping_timeout_ms": 5000,
    "grpc.http2.max_pings_without_data": 0,
    # Each client has its own connections, like clients in different processes.
    "grpc.use_local_subchannel_pool": 1,
}


class Channels:
    """One channel for each member, by its index in the address."""

    def __init__(self, address: EtcdAddress, *, timeout_s: float) -> None:
        """Nothing is connected yet. `timeout_s` is the longest that a call may use a channel.

        Raises:
            InvalidRequest: A TLS file cannot be used.
        """
        self._address = address
        self._timeout_s = timeout_s
        self._now = asyncio.get_running_loop().time
        self._credentials = Renewed(address.paths, self._load)
        self._channels = [self._create(member) for member in address.members]
        # Replaced channels, each with the loop time by which its calls have ended.
        self._retired: deque[tuple[float, grpc.aio.Channel]] = deque()

    def __len__(self) -> int:
        """Return the number of members."""
        return len(self._channels)

    def __getitem__(self, index: int) -> grpc.aio.Channel:
        """Return a member's current channel."""
        return self._channels[index][0]

    async def connect(self, index: int) -> bool:
        """Wait for a connection to a member; return False if connecting fails."""
        while self._retired and self._retired[0][0] < self._now():
            await self._retired.popleft()[1].close()
        channel, credentials = self._channels[index]
        if channel.get_state() is grpc.ChannelConnectivity.READY:
            return True
        if credentials is not self._credentials.current():
            self._retired.append((self._now() + self._timeout_s, channel))
            self._channels[index] = self._create(self._address.members[index])
            channel = self[index]
        state = channel.get_state(try_to_connect=True)
        while state in {grpc.ChannelConnectivity.IDLE, grpc.ChannelConnectivity.CONNECTING}:
            await channel.wait_for_state_change(state)
            state = channel.get_state(try_to_connect=True)
        return state is grpc.ChannelConnectivity.READY

    async def close(self) -> None:
        """Close all connections; pending calls fail."""
        for channel, _ in self._channels:
            await channel.close()
        while self._retired:
            await self._retired.popleft()[1].close()

    def _create(self, member: str) -> tuple[grpc.aio.Channel, grpc.ChannelCredentials | None]:
        options, credentials = list(CHANNEL_OPTIONS.items()), self._credentials.current()
        if credentials is None:
            return grpc.aio.insecure_channel(member, options=options), None
        return grpc.aio.secure_channel(member, credentials, options=options), credentials

    def _load(self, contents: Mapping[str, bytes]) -> grpc.ChannelCredentials | None:
        if not self._address.is_encrypted:
            return None
        if "cert" in contents:
            # gRPC would report a key that does not fit only as a member that is unreachable.
            cert, key = self._address.paths["cert"], self._address.paths["key"]
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            context.set_ciphers("DEFAULT:@SECLEVEL=0")
            try:
                context.load_cert_chain(cert, key, password="")
            except OSError as error:
                raise InvalidRequest(
                    f"{cert} and {key} must be a certificate and its unencrypted key, in PEM "
                    f"format: {error}"
                ) from error
        return grpc.ssl_channel_credentials(*map(contents.get, ("ca", "key", "cert")))
