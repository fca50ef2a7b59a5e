"""Handles URLs with credentials, which must never appear in messages."""

import re
from urllib.parse import quote, urlsplit

from tidings.errors import InvalidRequest

_CREDENTIALS = re.compile(r"(?<=://)[^\s'\"]*@")

_USER_INFO = re.compile(r"^([^/]*://)([^/?#]*)(?=@)")

_HOSTS = re.compile(r"[^:]*(:\d*)?|\[.*")
"""Matches a host with an optional port, as found in a URL authority without a password."""

_ANOTHER_HOST = re.compile(r"@[^/?#@]+(:\d+|/)")


def without_password(text: str) -> str:
    """Remove the credentials from all URLs in a string."""
    return _CREDENTIALS.sub("…@", text)


def without_credentials(url: str) -> str:
    """Return a URL that is still valid, but has no user and no password."""
    return _CREDENTIALS.sub("", url)


def with_quoted_credentials(url: str) -> str:
    """Percent-encode a URL's user and password.

    Libraries take what follows a bracket or an @ in a password for the host, and print it.
    """
    return _USER_INFO.sub(lambda match: match[1] + quote(match[2], safe="%:"), url)


def describe_url(url: str) -> str:
    """Return one URL for a message, even if its password has spaces, quotes or slashes."""
    return re.sub(r"(?s)^([^:]*://)?.*@", r"\1…@", url)


def read_http_url(text: str) -> str:
    """Return an HTTP or HTTPS URL. `HOST:PORT` stands for `http://HOST:PORT`.

    Raises:
        InvalidRequest: The string is not a valid HTTP or HTTPS URL.
    """
    url = text.strip() if "://" in text else f"http://{text.strip()}"
    check_password(url, "The URL")
    url = with_quoted_credentials(url)
    try:
        parts = urlsplit(url)
        has_port = parts.port is not None
        if parts.scheme in ("http", "https") and parts.hostname and (has_port or "://" in text):
            return url
    except ValueError:
        pass
    raise InvalidRequest(f"{describe_url(url)!r} is not a URL like http://127.0.0.1:8081.")


def check_password(url: str, name: str) -> None:
    """Check that a URL's password is properly escaped. `name` identifies the setting in errors.

    Raises:
        InvalidRequest: The password has an unescaped `/`, `?` or `#`. The message omits the URL.
    """
    authority, end, rest = re.split(r"([/?#]|$)", url.partition("://")[2], maxsplit=1)
    credentials, at, hosts = authority.rpartition("@")
    if "@" not in rest or (at and ":" not in credentials):
        return
    if at:
        # The password may have an @ too. So may the options, and etcd's prefix.
        rest = rest.partition("=")[0]
        rest = rest.replace("/", "") if url.startswith("etcd") else rest
    if all(map(_HOSTS.fullmatch, hosts.split(","))) and not _ANOTHER_HOST.search(rest):
        return
    raise InvalidRequest(
        f"the password in {name} contains an unescaped {end}. Use %2F for /, %3F for ? and %23 "
        "for #."
    )
