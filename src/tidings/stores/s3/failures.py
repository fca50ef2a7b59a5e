"""Translates obstore's exceptions into those of the port, with the cause first.

obstore's messages begin with the request's URL, and end with a dump of nested Rust errors. The
cause of a network failure appears only in that dump.
"""

import re

from obstore.exceptions import BaseError, NotFoundError, PermissionDeniedError, UnauthenticatedError

from tidings.errors import Unavailable
from tidings.ports import AccessDenied, RangeIgnored

MISSES = (FileNotFoundError, NotFoundError)
FAILURES = (BaseError, OSError)
"""The library raises built-in exceptions where one fits."""

PART_CHARACTERS_MAX = 400
"""The maximum length of each part of a message: the server's explanation, and the request."""

NO_CONTAINER_CREDENTIALS = "the container's endpoint gives no credentials"
NO_PROFILE_CREDENTIALS = "the service behind the profile gives no credentials at the moment"

_DENIALS = (PermissionDeniedError, UnauthenticatedError, PermissionError)

_EXPIRED = ("ExpiredToken", "TokenRefreshRequired")
_INVALID_CREDENTIALS = (*_EXPIRED, "InvalidToken")
"""Error codes that S3 sends with status 400, although they deny access."""

_MISSING = ("NoSuchKey", "BlobNotFound")
"""The only error codes that prove that an object does not exist.

Servers also return "not found" for a missing bucket, account or upload, and proxies do so for any
unknown path.
"""

_CREDENTIAL_PATHS = ("/latest/api/token", "/latest/meta-data/iam/", "/computeMetadata/")
"""The paths of the metadata services, which obstore queries if it has no other credentials."""

_RANGE_IGNORED = re.compile(r"non-partial response when range requested|Requested \d+\.\.\d+, got ")

_CODE = re.compile(r"<Code>(\w+)</Code>")
_MESSAGE = re.compile(r"<Message>([^<]+)</Message>")
_REQUEST = re.compile(r"Error performing ([A-Z]+ [^\s?]+).*? - (.*)", re.DOTALL)
_STATUS = re.compile(r"status code: (\d+[^:]*):?(.*)", re.DOTALL)
_INNERMOST = re.compile(r"(?:message|error): ((?:(?!message:|error:).)*)$")
_BRACKETS = re.compile(r'[\s"(){},]+')


class Missing(Unavailable):
    """The server reports that the object does not exist."""


class Unexplained(Unavailable):
    """The server returned "not found" without saying what is missing."""


def translated(error: Exception) -> Unavailable:
    """Return the port's exception for one of `FAILURES`."""
    code = match[1] if (match := _CODE.search(str(error))) else None
    cause = cause_of(error)
    if (request := _REQUEST.search(str(error))) and any(
        path in request[1] for path in _CREDENTIAL_PATHS
    ):
        return Unavailable(
            "no credentials for the object store: set AWS_ACCESS_KEY_ID or AWS_PROFILE, or the "
            f"equivalent of your provider. The machine's metadata service failed: {cause}"
        )
    if NO_CONTAINER_CREDENTIALS in str(error) or NO_PROFILE_CREDENTIALS in str(error):
        # obstore reports every failure of a credential provider as a denial.
        return Unavailable(cause)
    if _RANGE_IGNORED.search(cause):
        return RangeIgnored(
            "the object store ignores the HTTP header Range, so its records could not be read. "
            f"Use a server, and a proxy before it, that support ranged reads: {cause}"
        )
    if isinstance(error, MISSES):
        if code is None:
            return Unexplained(
                f"the object store reported a missing object without an error code: {cause}"
            )
        return (Missing if code in _MISSING else Unavailable)(f"the object store returned {cause}")
    if code in _EXPIRED:
        return AccessDenied(
            f"the object store refused expired credentials: {cause}. Renew them; Tidings reads "
            "AWS_SESSION_TOKEN only at startup, but renews those of AWS_PROFILE and of roles"
        )
    if isinstance(error, _DENIALS) or code in _INVALID_CREDENTIALS:
        return AccessDenied(f"the object store refused access: {cause}")
    return Unavailable(f"the object store refused or cannot be reached: {cause}")


def cause_of(error: Exception) -> str:
    """Describe an error in one line. The rest of an error response may echo credentials."""
    summary, _, dump = str(error).partition("\n\nDebug source:")
    request = _REQUEST.search(summary)
    if request is None:
        return _shortened(summary)
    cause = request[2]
    if status := _STATUS.search(cause):
        body = status[2]
        if code := _CODE.search(body):
            body = f"{code[1]}: {message[1]}" if (message := _MESSAGE.search(body)) else code[1]
        cause = f"{status[1]}: {body}" if body.strip() else status[1]
    elif innermost := _INNERMOST.search(" ".join(dump.split())):
        cause = f"{cause}: {_BRACKETS.sub(' ', innermost[1])}"
    return f"{_shortened(cause)} ({_shortened(request[1])})"


def _shortened(text: str) -> str:
    """Return one line of bounded length. The middle is cut, since causes come first or last."""
    line, half = " ".join(text.split()), PART_CHARACTERS_MAX // 2
    return line if len(line) <= PART_CHARACTERS_MAX else f"{line[:half]}…{line[-half:]}"
