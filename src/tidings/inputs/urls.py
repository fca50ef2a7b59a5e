"""URLs that may contain credentials, which no message may show."""

import re
from urllib.parse import urlsplit

from tidings.errors import InvalidRequest

_CREDENTIALS = re.compile(r"(?<=://)[^\s'\"]*@")

_HOSTS = re.compile(r"[^:]*(:\d*)?|\[.*")
"""What stands before the first slash if there is no password."""

_ANOTHER_HOST = re.compile(r"@[^/?#@]+(:\d+|/)")


def without_password(text: str) -> str:
    """Remove the credentials from all URLs in a string."""
    return _CREDENTIALS.sub("…@", text)


def read_http_url(text: str) -> str:
    """Return an HTTP or HTTPS URL. `HOST:PORT` stands for `http://HOST:PORT`.

    Raises:
        InvalidRequest: It is not such a URL.
    """
    url = text.strip() if "://" in text else f"http://{text.strip()}"
    check_password(url, "The URL")
    try:
        parts = urlsplit(url)
        has_port = parts.port is not None
        if parts.scheme in ("http", "https") and parts.hostname and (has_port or "://" in text):
            return url
    except ValueError:
        pass
    raise InvalidRequest(f"{without_password(url)!r} is not a URL like http://127.0.0.1:8081.")


def check_password(url: str, name: str) -> None:
    """Check that the password in a URL cannot be taken for something else; `name` is the setting.

    Raises:
        InvalidRequest: It has a character that ends it. The text has nothing of the URL.
    """
    authority, end, rest = re.split(r"([/?#]|$)", url.partition("://")[2], maxsplit=1)
    if "@" in authority or "@" not in rest:
        return
    hosts = authority.split(",")
    if all(_HOSTS.fullmatch(host) for host in hosts) and not _ANOTHER_HOST.search(rest):
        return
    raise InvalidRequest(
        f"{name} has a password with a {end} that ends it. Write %2F for /, %3F for ?, %23 for #."
    )
