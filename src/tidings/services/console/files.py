"""Serves the static files. Their URLs contain a content hash, so browsers can cache them."""

import mimetypes
from functools import lru_cache
from hashlib import sha256
from pathlib import Path

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response
from starlette.routing import Mount
from starlette.staticfiles import StaticFiles
from starlette.types import Scope

from tidings.web.forwarding import forwarded_prefix

FOLDER = Path(__file__).parent / "page"

_KEPT = "max-age=31536000, immutable"
_REVALIDATE = "no-cache"

# On Windows, MIME types come from the system registry, which other programs may change.
mimetypes.add_type("text/javascript", ".js")


def index(request: Request, *, is_read_only: bool) -> Response:
    """Return the HTML page, with the current version in the URLs of its files.

    The URLs are relative unless a reverse proxy sends its path prefix, so the console also works
    behind a proxy that silently strips a prefix.
    """
    depth = request.scope["raw_path"].count(b"/") - 1
    prefix = forwarded_prefix(request.headers)
    root = f"{prefix}/" if prefix else "../" * depth or "./"
    html = (FOLDER / "index.html").read_text(encoding="utf-8")
    html = html.replace('"/page/', f'"/page/{_version()}/').replace('="/', f'="{root}')
    if is_read_only:
        html = html.replace("<body>", "<body data-read-only>")
    return HTMLResponse(html, headers={"Cache-Control": _REVALIDATE, "Vary": "X-Forwarded-Prefix"})


def route() -> Mount:
    """Return the route for the static files that the HTML page loads."""
    return Mount("/page/{version}", _Files(directory=FOLDER))


class _Files(StaticFiles):
    async def get_response(self, path: str, scope: Scope) -> Response:
        """See `StaticFiles`."""
        # Starlette 0.39 to 0.49.0 takes quadratic time to parse ranges, which no page needs.
        scope["headers"] = [header for header in scope["headers"] if header[0] != b"range"]
        response = await super().get_response(path, scope)
        # During an upgrade the page may come from another broker, whose files differ.
        is_ours = scope["path_params"]["version"] == await run_in_threadpool(_version)
        response.headers["Cache-Control"] = _KEPT if is_ours else _REVALIDATE
        return response


def _version() -> str:
    files = sorted(file for file in FOLDER.rglob("*.*") if file.is_file())
    return _digest(tuple((file, file.stat().st_mtime_ns) for file in files))


@lru_cache(maxsize=1)
def _digest(files: tuple[tuple[Path, int], ...]) -> str:
    """Return a hash of the files' contents. Their modification times serve as the cache key."""
    return sha256(b"".join(file.read_bytes() for file, _ in files)).hexdigest()[:12]
