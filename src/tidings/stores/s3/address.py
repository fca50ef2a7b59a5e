"""Turns the URL of an object store into obstore's client."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import parse_qsl, urlsplit, urlunsplit

from obstore.store import S3Store, from_url

from tidings.errors import InvalidRequest
from tidings.inputs.urls import with_quoted_credentials, without_password
from tidings.stores.s3.credential_chain import Source, choose_source
from tidings.stores.s3.failures import FAILURES, cause_of

if TYPE_CHECKING:
    from obstore.store import ObjectStore, RetryConfig

_AWS_SCHEMES = ("s3", "s3a")
SCHEMES = (*_AWS_SCHEMES, "gs", "az", "adl", "azure", "abfs", "abfss", "https")

CONNECT_TIMEOUT_S = 3.0

IDLE_TIMEOUT_S = 4.0
"""An idle connection is closed after this time. A network may drop it without a reset, and each
request that finds one in the pool hangs.
"""

CLIENT_OPTIONS = frozenset(
    {
        "allow_http",
        "allow_invalid_certificates",
        "connect_timeout",
        "default_content_type",
        "http1_only",
        "http2_keep_alive_interval",
        "http2_keep_alive_timeout",
        "http2_keep_alive_while_idle",
        "http2_only",
        "pool_idle_timeout",
        "pool_max_idle_per_host",
        "proxy_ca_certificate",
        "proxy_excludes",
        "proxy_url",
        "timeout",
        "user_agent",
    }
)
"""HTTP client options, which obstore takes separately from the store's options."""

_GOOGLE_KEY_FILES = ("service_account", "service_account_path", "application_credentials")
"""The options with a key file, which obstore reads only when it creates a client."""

_PROVIDER_OPTIONS = ("AWS_", "AZURE_", "GOOGLE_")
"""The prefixes of the environment variables from which the library reads options."""


@dataclass(frozen=True, slots=True)
class S3Address:
    """A parsed URL."""

    base_url: str
    """The URL without its options, which may contain credentials."""
    options: Mapping[str, str] = field(repr=False)
    source: Source
    files: Mapping[str, Path]
    """The files that a client depends on, by option."""

    @classmethod
    def parse(cls, url: str) -> S3Address:
        """Parse a URL, and choose the source of AWS credentials.

        Raises:
            InvalidRequest: The URL is not that of an object store, or the source is unusable.
        """
        parts = urlsplit(with_quoted_credentials(url))
        base_url = urlunsplit(parts._replace(query=""))
        if parts.scheme not in SCHEMES:
            raise InvalidRequest(
                f"{without_password(base_url)!r} is not the URL of an object store, such as "
                "s3://bucket/path"
            )
        options = dict(parse_qsl(parts.query, keep_blank_values=True))
        is_aws = parts.scheme in _AWS_SCHEMES or (parts.hostname or "").endswith(".amazonaws.com")
        source = choose_source(options) if is_aws else Source()
        files = _google_key_files(options) if parts.scheme == "gs" else {}
        if ca := options.pop("ca", None):
            files["ca"] = Path(ca)
        return cls(base_url, {**options, **source.options}, source, files)

    def client(
        self, contents: Mapping[str, bytes], timeout_s: float, *, retries_max: int
    ) -> ObjectStore:
        """Create a client, which connects when it is first used. `contents` are those of `files`.

        Raises:
            InvalidRequest: An option or a file is invalid.
        """
        # Options differ by provider, so the library validates them.
        options: Any = dict(self.options)
        client: Any = {
            "timeout": timedelta(seconds=timeout_s),
            "connect_timeout": timedelta(seconds=min(timeout_s, CONNECT_TIMEOUT_S)),
            "pool_idle_timeout": timedelta(seconds=IDLE_TIMEOUT_S),
            "allow_http": _names_plain_http(options),
        }
        retries: RetryConfig = {
            "max_retries": retries_max,
            "retry_timeout": timedelta(seconds=timeout_s),
        }
        if "ca" in contents:
            client["root_certificate"] = contents["ca"]
        client |= {name: options.pop(name) for name in CLIENT_OPTIONS & options.keys()}
        arguments: Any = {"client_options": client, "retry_config": retries}
        if self.source.provider is not None:
            arguments["credential_provider"] = self.source.provider
        try:
            store: ObjectStore = from_url(self.base_url, config=options, **arguments)
            if isinstance(store, S3Store):
                options.setdefault("disable_bulk_delete", "true")
                store = from_url(self.base_url, config=options, **arguments)
        except (*FAILURES, ValueError) as error:
            text = f"{self.base_url!r} cannot be used: {cause_of(error)}"
            raise InvalidRequest(without_password(text)) from error
        return store


def _google_key_files(options: Mapping[str, str]) -> dict[str, Path]:
    """Return the configured key files that exist; obstore reports one that it needs and lacks."""
    in_url = {name.lower().removeprefix("google_"): value for name, value in options.items()}
    paths = {
        name: Path(in_url.get(name) or os.environ.get(f"GOOGLE_{name.upper()}", ""))
        for name in _GOOGLE_KEY_FILES
    }
    return {name: path for name, path in paths.items() if path.is_file()}


def _names_plain_http(options: Mapping[str, str]) -> bool:
    """Whether the URL or the environment specifies an endpoint without TLS."""
    variables = {
        name: value for name, value in os.environ.items() if name.startswith(_PROVIDER_OPTIONS)
    }
    return any(
        name.lower().endswith(("endpoint", "endpoint_url", "endpoint_url_s3", "base_url"))
        and value.startswith("http://")
        for name, value in (*variables.items(), *options.items())
    )
