"""Chooses the source of AWS credentials, in the order of Amazon's SDKs.

1. Keys in the URL or the environment, which obstore reads.
2. A profile that a variable selects (`profiles`).
3. A web identity token, which obstore exchanges at STS.
4. The container's endpoint (`container_credentials`).
5. The machine's metadata service, which obstore queries.

The first source that is configured is the only one used. obstore alone would skip a source that it
does not know, or that is incomplete, and sign with the machine's role.
"""

import logging
import os
from collections.abc import Mapping
from dataclasses import dataclass, field

from tidings.errors import InvalidRequest
from tidings.stores.s3.container_credentials import ContainerCredentials, container_credentials
from tidings.stores.s3.options import is_true, option
from tidings.stores.s3.profiles import Profile, chosen_profile, ignored_profile_warning

logger = logging.getLogger(__name__)

_METADATA_ENDPOINTS = {"ipv4": "http://169.254.169.254", "ipv6": "http://[fd00:ec2::254]"}

_CONTAINER_URI = "AWS_CONTAINER_CREDENTIALS_FULL_URI"

_COMPANIONS = {
    "role_arn": "AWS_WEB_IDENTITY_TOKEN_FILE",
    "container_authorization_token": _CONTAINER_URI,
    "container_authorization_token_file": _CONTAINER_URI,
    "session_token": "AWS_ACCESS_KEY_ID",
}
"""Options that configure only a part of a source, each with the variable that it needs."""


@dataclass(frozen=True, slots=True)
class Source:
    """What obstore needs to use a source."""

    provider: Profile | ContainerCredentials | None = None
    """None if obstore gets the credentials itself."""
    options: Mapping[str, str] = field(default_factory=dict)
    """Options to add to those of the URL."""


def choose_source(options: Mapping[str, str]) -> Source:
    """Return the source that the URL's options and the environment configure.

    Raises:
        InvalidRequest: That source is incomplete or unusable, or there is none.
    """
    if is_true(options, "skip_signature"):
        return Source()
    if option(options, "access_key_id"):
        _warn_of_expiry(options)
        return Source()
    if profile := chosen_profile():
        return Source(profile, profile.defaults(options))
    if option(options, "web_identity_token_file"):
        if not option(options, "role_arn"):
            raise _incomplete("web_identity_token_file", "AWS_ROLE_ARN")
        return Source()
    if warning := ignored_profile_warning():
        logger.warning("%s", warning)
    if container := container_credentials(options):
        return Source(container)
    for name, companion in _COMPANIONS.items():
        if option(options, name):
            raise _incomplete(name, companion)
    return Source(options=_metadata_options(options))


def _incomplete(name: str, companion: str) -> InvalidRequest:
    return InvalidRequest(
        f"AWS_{name.upper()} is set without {companion}. Set both, or neither to use the role of "
        "this machine."
    )


def _warn_of_expiry(options: Mapping[str, str]) -> None:
    if option(options, "session_token"):
        logger.warning(
            "the credentials with AWS_SESSION_TOKEN will expire (%s) and cannot be renewed: "
            "use AWS_PROFILE or a role of this machine or container instead",
            os.environ.get("AWS_CREDENTIAL_EXPIRATION", "time unknown"),
        )


def _metadata_options(options: Mapping[str, str]) -> dict[str, str]:
    """Translate Amazon's variables for the metadata service, which obstore does not read."""
    if os.environ.get("AWS_EC2_METADATA_DISABLED", "").lower() == "true":
        raise InvalidRequest(
            "no credentials for the object store: set AWS_ACCESS_KEY_ID or AWS_PROFILE, or unset "
            "AWS_EC2_METADATA_DISABLED to use the role of this machine"
        )
    if option(options, "metadata_endpoint"):
        return {}
    mode = (os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE") or "ipv4").lower()
    if mode not in _METADATA_ENDPOINTS:
        raise InvalidRequest("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE must be IPv4 or IPv6")
    endpoint = os.environ.get("AWS_EC2_METADATA_SERVICE_ENDPOINT") or _METADATA_ENDPOINTS[mode]
    return {"metadata_endpoint": endpoint.rstrip("/")}
