"""Credentials from an AWS profile, which botocore reads and renews (`aws` extra).

A profile applies only if a variable selects it, so that a leftover `~/.aws` cannot replace the role
of a machine.
"""

import asyncio
import configparser
import os
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tidings.errors import InvalidRequest, Unavailable
from tidings.inputs.config_files import COLLECTION_BYTES_MAX, read_config_bytes
from tidings.stores.s3.failures import NO_PROFILE_CREDENTIALS
from tidings.stores.s3.options import option
from tidings.system import extras

if TYPE_CHECKING:
    from obstore.store import S3Credential

_CREDENTIALS_FILE = "AWS_SHARED_CREDENTIALS_FILE"
_CONFIG_FILE = "AWS_CONFIG_FILE"

VARIABLES = ("AWS_PROFILE", "AWS_DEFAULT_PROFILE", _CREDENTIALS_FILE)
"""The environment variables that select a profile."""

_CREDENTIAL_KEYS = ("aws_access_key_id", "credential_process", "login_session", "role_arn", "sso_")
"""How the settings begin that give a profile credentials of its own."""

_MACHINE_ROLE, _CONTAINER_ROLE = "iam-role", "container-role"
"""botocore's names for the sources that it tries if a profile has no credentials."""

_TEMPORARY_CODES = ("IDPCommunicationError", "Throttling", "TooManyRequestsException")
"""The errors of STS and SSO that pass, although their status is below 500."""

RECHECK_S = 10
"""How long credentials are used before the profile is consulted again."""


def chosen_profile() -> Profile | None:
    """Return the profile that the environment selects.

    Raises:
        InvalidRequest: The profile cannot be read, or botocore is not installed.
    """
    variable = next((name for name in VARIABLES if os.environ.get(name)), None)
    # A config file may only set a region, which must not require botocore.
    if variable is None and _has_default_credentials(os.environ.get(_CONFIG_FILE, "")):
        variable = _CONFIG_FILE
    if variable is None:
        return None
    extras.AWS.require(variable)
    return Profile(f"{variable}={os.environ[variable]}")


def ignored_profile_warning() -> str | None:
    """Return a warning if Amazon's tools would use a default profile that no variable selects."""
    for path in ("~/.aws/credentials", os.environ.get(_CONFIG_FILE) or "~/.aws/config"):
        if _has_default_credentials(path):
            return (
                f"signing with the role of this container or machine, not with the default profile "
                f"in {path}: set AWS_PROFILE=default to use it"
            )
    return None


def _has_default_credentials(path: str) -> bool:
    """Whether the default profile in a file has credentials, or may have some."""
    profiles = configparser.RawConfigParser()
    try:
        data = read_config_bytes(Path(path).expanduser(), COLLECTION_BYTES_MAX)
        profiles.read_string(data.decode())
    except FileNotFoundError, IsADirectoryError, NotADirectoryError, RuntimeError:
        return False
    except OSError, UnicodeError, configparser.Error:
        return path == os.environ.get(_CONFIG_FILE)
    sections = filter(profiles.has_section, ("default", "profile default"))
    return any(key.startswith(_CREDENTIAL_KEYS) for name in sections for key in profiles[name])


def _is_outage(error: Exception) -> bool:
    """Whether STS, SSO or a role's endpoint has failed, rather than refused this client."""
    from botocore import exceptions, parsers  # noqa: PLC0415 -- an extra

    if isinstance(error, exceptions.ClientError):
        status = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        code = error.response.get("Error", {}).get("Code")
        return status >= HTTPStatus.INTERNAL_SERVER_ERROR or code in _TEMPORARY_CODES
    if isinstance(error, exceptions.CredentialRetrievalError):
        return error.kwargs["provider"] in (_CONTAINER_ROLE, "EcsContainer", "Ec2InstanceMetadata")
    # A proxy's error page cannot be parsed.
    failures = exceptions.ConnectionError, exceptions.HTTPClientError, parsers.ResponseParserError
    return isinstance(error, failures)


class Profile:
    """A credential provider for obstore."""

    refresh_threshold = timedelta(0)
    """Tells obstore to use credentials until `expires_at`; botocore renews them early."""

    def __init__(self, origin: str) -> None:
        """`origin` is the setting that selects the profile, for error messages.

        Raises:
            InvalidRequest: The profile does not exist, or its files are invalid.
        """
        from botocore.exceptions import BotoCoreError  # noqa: PLC0415 -- an extra
        from botocore.session import Session  # noqa: PLC0415

        self._origin = origin
        self._new_session = Session
        # None unless botocore can renew the credentials. Others are read from their file again,
        # which a login tool may have rewritten.
        self._renewable: Any = None
        # Without these limits, a file that is missing or half written would change the identity.
        names_file = os.environ.get(_CREDENTIALS_FILE, "") not in ("", os.devnull)
        needs_own = names_file or origin.startswith(_CONFIG_FILE)
        self._excluded: tuple[str, ...] = (_MACHINE_ROLE,) if needs_own else ()
        try:
            session = Session()
            self._config = session.get_scoped_config()
        except BotoCoreError as error:
            raise InvalidRequest(f"{origin} cannot be used: {error}") from error
        services = session.full_config.get("services", {}).get(self._config.get("services"), {})
        self._config = self._config | services.get("s3", {})

    def defaults(self, options: Mapping[str, str]) -> dict[str, str]:
        """Return the profile's region and endpoint, unless they are set elsewhere."""
        defaults = {}
        if "region" in self._config and not option(options, "region", "default_region"):
            defaults["region"] = self._config["region"]
        if "endpoint_url" in self._config and not option(
            options, "endpoint", "endpoint_url", "endpoint_url_s3"
        ):
            defaults["endpoint"] = self._config["endpoint_url"]
        return defaults

    async def __call__(self) -> S3Credential:
        """Return current credentials. This may run a process, or call STS or SSO."""
        try:
            return await asyncio.get_running_loop().run_in_executor(None, self._load)
        except Exception as error:
            if _is_outage(error):
                raise Unavailable(f"{NO_PROFILE_CREDENTIALS}: {error}") from error
            raise

    def _find(self) -> Any:  # noqa: ANN401 -- botocore has no types
        session = self._new_session()
        for source in self._excluded:
            session.get_component("credential_provider").remove(source)
        credentials = session.get_credentials()
        if credentials is not None and credentials.method not in (_MACHINE_ROLE, _CONTAINER_ROLE):
            self._excluded = (_MACHINE_ROLE, _CONTAINER_ROLE)
        return credentials

    def _load(self) -> S3Credential:
        credentials = self._renewable or self._find()
        if credentials is None:
            raise InvalidRequest(f"{self._origin} selects a profile without credentials")
        keys = credentials.get_frozen_credentials()
        valid_s = RECHECK_S
        if hasattr(credentials, "refresh_needed"):
            self._renewable = credentials
            valid_s = 0 if credentials.refresh_needed(2 * RECHECK_S) else RECHECK_S
        now = datetime.now(UTC)  # noqa: TID251 -- obstore compares it with the system clock
        return {
            "access_key_id": keys.access_key,
            "secret_access_key": keys.secret_key,
            "token": keys.token,
            "expires_at": now + timedelta(seconds=valid_s),
        }
