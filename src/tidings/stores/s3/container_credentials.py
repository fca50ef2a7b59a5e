"""Credentials from the endpoint that ECS and EKS Pod Identity give a container.

obstore ignores some forms of this source. It also renews credentials five minutes before they
expire, and fails every request if the endpoint is down then. Here they are renewed early and in the
background, and used for as long as they are valid.
"""

import asyncio
import ipaddress
import logging
import urllib.request
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from http.client import HTTPException
from pathlib import Path
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import msgspec

from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.config_files import read_config_bytes
from tidings.stores.s3.failures import NO_CONTAINER_CREDENTIALS
from tidings.stores.s3.options import option
from tidings.system.shielding import shielded

if TYPE_CHECKING:
    from obstore.store import S3Credential

logger = logging.getLogger(__name__)

ECS_ENDPOINT = "http://169.254.170.2"

_AGENT_HOSTS = ("localhost", "169.254.170.2", "169.254.170.23", "fd00:ec2::23")
"""Besides loopback addresses, the hosts that Amazon's SDKs accept without TLS."""

RECHECK = timedelta(seconds=5)
"""The minimum time between two requests to the endpoint while the credentials are valid."""

TIMEOUT_S = 5.0

RESPONSE_BYTES_MAX = 64 * 1024


class _Response(msgspec.Struct, rename="pascal"):
    access_key_id: str
    secret_access_key: str
    token: str
    expiration: datetime


def container_credentials(options: Mapping[str, str]) -> ContainerCredentials | None:
    """Return the container's credentials, if an endpoint is configured.

    Raises:
        InvalidRequest: The endpoint is invalid, or would send credentials over a network in clear.
    """
    path = option(options, "container_credentials_relative_uri")
    url = ECS_ENDPOINT + path if path else option(options, "container_credentials_full_uri")
    if not url:
        return None
    token_file = option(options, "container_authorization_token_file")
    if not _is_protected(url):
        raise InvalidRequest(
            f"AWS_CONTAINER_CREDENTIALS_{'RELATIVE' if path else 'FULL'}_URI must lead to an "
            "https:// URL, or to an http:// URL on loopback or at the agent of ECS or EKS"
        )
    return ContainerCredentials(url, option(options, "container_authorization_token"), token_file)


def _is_protected(url: str) -> bool:
    try:
        parts = urlsplit(url)
        host = parts.hostname or ""
        if parts.scheme != "http":
            return parts.scheme == "https"
        return host in _AGENT_HOSTS or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False


class ContainerCredentials:
    """A credential provider for obstore."""

    refresh_threshold = timedelta(0)
    """Tells obstore to use credentials until `expires_at`."""

    def __init__(self, url: str, token: str, token_file: str) -> None:
        """A token file takes precedence over a token. Both may be empty."""
        self.url = url
        self._token = token.encode()
        self._token_file = token_file
        self._current: _Response | None = None
        self._renew_at = _now()
        self._renewal: asyncio.Future[None] | None = None
        self._failure = ""

    async def __call__(self) -> S3Credential:
        """Return valid credentials, waiting for the endpoint only if there are none.

        Raises:
            Unavailable: There are none, and the endpoint failed.
        """
        if self._renewal is None or (self._renewal.done() and _now() >= self._renew_at):
            self._renewal = asyncio.get_running_loop().run_in_executor(None, self._renew)
        if self._current is None or self._current.expiration <= _now():
            await shielded(self._renewal)
        current = self._current
        if current is None or current.expiration <= _now():
            self._renew_at = _now()
            cause = self._failure or "it returns expired ones"
            raise Unavailable(f"{NO_CONTAINER_CREDENTIALS}: {cause}")
        return {
            "access_key_id": current.access_key_id,
            "secret_access_key": current.secret_access_key,
            "token": current.token,
            "expires_at": min(current.expiration, _now() + RECHECK),
        }

    def _renew(self) -> None:
        try:
            response = self._request()
            # A time without a zone raises TypeError.
            valid = response.expiration - _now()
        except (OSError, HTTPException, ValueError, TypeError, msgspec.MsgspecError) as error:
            if self._current is not None and not self._failure:
                logger.warning(
                    "cannot renew the container's credentials, which are valid until %s: %s",
                    self._current.expiration,
                    error,
                )
            self._failure, self._renew_at = str(error), _now() + RECHECK
        else:
            self._current, self._failure = response, ""
            self._renew_at = _now() + max(RECHECK, valid / 2)
        if self._current is not None:
            self._renew_at = min(self._renew_at, self._current.expiration)

    def _request(self) -> _Response:
        # The token is rotated, so it is read each time.
        token = read_config_bytes(Path(self._token_file)) if self._token_file else self._token
        # The endpoint is local. Without the default handlers, no proxy or redirect gets the token.
        opener = urllib.request.OpenerDirector()
        for handler in (
            urllib.request.HTTPHandler,
            urllib.request.HTTPSHandler,
            urllib.request.HTTPErrorProcessor,
            urllib.request.HTTPDefaultErrorHandler,
            urllib.request.UnknownHandler,
        ):
            opener.add_handler(handler())
        if token.strip():
            opener.addheaders = [("Authorization", b" ".join(token.split()).decode("latin-1"))]
        with opener.open(self.url, timeout=TIMEOUT_S) as response:
            return msgspec.json.decode(response.read(RESPONSE_BYTES_MAX), type=_Response)


def _now() -> datetime:
    return datetime.now(UTC)  # noqa: TID251 -- obstore compares it with the system clock
