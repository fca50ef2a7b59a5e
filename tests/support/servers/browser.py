"""Drives Chromium through the DevTools protocol over a pipe, without a driver or library.

With --remote-debugging-pipe, the browser reads commands from file descriptor 3 and writes responses
and events to descriptor 4, as null-terminated JSON objects.
"""

import base64
import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import TracebackType
from typing import Any, Final

import pytest

from tests.support.servers.dependencies import require_extended_test

EXECUTABLE_NAMES: Final = (
    "chromium-headless-shell",
    "chromium",
    "chromium-browser",
    "google-chrome",
    "chrome",
)
"""The first has the same engine without the browser's own interface, and takes less CPU time."""

MESSAGE_BYTES_MAX: Final = 64 * 2**20

_LAUNCH: Final = """
import os, sys
reads, writes = os.dup(int(sys.argv[1])), os.dup(int(sys.argv[2]))
for pipe, number in ((reads, 3), (writes, 4)):
    os.dup2(pipe, number)
    os.set_inheritable(number, True)
os.execv(sys.argv[3], sys.argv[3:])
"""
"""Moves the pipes to the descriptors that the browser expects, then executes it."""

Message = dict[str, Any]


def find_browser() -> str:
    """Return the path of a browser; skip the test if there is none.

    With CI=true, a missing browser fails the test instead.
    """
    require_extended_test("a browser")
    executable = next((path for name in EXECUTABLE_NAMES if (path := shutil.which(name))), None)
    if executable is None:
        pytest.skip("Chromium is not installed")
    return executable


class PageFailed(Exception):
    """An error in the page or the browser."""


class Browser:
    """A headless browser with one page."""

    def __init__(self, executable: str, profile: Path) -> None:
        to_browser, self._out = os.pipe()
        self._in, from_browser = os.pipe()
        command = [
            executable,
            "--headless=new",
            "--no-sandbox",
            "--disable-gpu",
            "--disable-dev-shm-usage",
            "--no-first-run",
            "--disable-background-networking",
            "--remote-debugging-pipe",
            f"--user-data-dir={profile}",
            "about:blank",
        ]
        self._process = subprocess.Popen(
            [sys.executable, "-c", _LAUNCH, str(to_browser), str(from_browser), *command],
            pass_fds=(to_browser, from_browser),
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        os.close(to_browser)
        os.close(from_browser)
        self._unread = b""
        self._last_id = 0
        self._events: list[Message] = []
        self._session: str | None = None
        self._open_tab()

    def _open_tab(self) -> str:
        target: str = self._call("Target.createTarget", url="about:blank")["targetId"]
        attached = self._call("Target.attachToTarget", targetId=target, flatten=True)
        self._session = attached["sessionId"]
        for domain in ("Page", "Runtime", "Log", "Network"):
            self._call(f"{domain}.enable")
        return target

    @contextmanager
    def other_tab(self) -> Iterator[None]:
        """Drive a new tab until the block ends. The previous tab keeps running."""
        previous, self._session = self._session, None
        target = self._open_tab()
        try:
            yield
        finally:
            self._session = None
            self._call("Target.closeTarget", targetId=target)
            self._session = previous

    def __enter__(self) -> Browser:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._process.kill()
        self._process.wait()
        os.close(self._in)
        os.close(self._out)

    def set_display(self, *, width: int = 1200, height: int = 900, dark: bool = False) -> None:
        """Set the window size and the preferred color scheme."""
        self._call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=1,
            mobile=False,
        )
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self._call("Emulation.setEmulatedMedia", features=[scheme])

    def open(self, path: Path) -> None:
        """Load a file, and wait until its startup scripts have finished."""
        self.visit(path.absolute().as_uri())

    def visit(self, url: str) -> None:
        """Load a URL, and wait for its load event."""
        self._events.clear()
        self._call("Page.navigate", url=url)
        self._await_event("Page.loadEventFired")

    def run(self, expression: str) -> Any:
        """Evaluate a JavaScript expression, awaiting it if it is a promise."""
        response = self._call(
            "Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True
        )
        if "exceptionDetails" in response:
            raise PageFailed(json.dumps(response["exceptionDetails"])[:2000])
        return response["result"].get("value")

    def press(self, key: str, *, repeats: int = 0) -> None:
        """Press a key: a character, or a name such as `Enter`. With `repeats`, hold it down."""
        text = {"Enter": "\r"}.get(key, key if len(key) == 1 else "")
        code = {"Enter": 13, "ArrowDown": 40}.get(key, 0)
        key_event = {"key": key, "text": text, "windowsVirtualKeyCode": code}
        for number in range(1 + repeats):
            self._call("Input.dispatchKeyEvent", type="keyDown", autoRepeat=number > 0, **key_event)
        self._call("Input.dispatchKeyEvent", type="keyUp", **key_event)

    def click_at(self, x: float, y: float, *, count: int = 1) -> None:
        """Click with the mouse. `count` is 2 for the second click of a double click."""
        for kind in ("mousePressed", "mouseReleased"):
            self._call(
                "Input.dispatchMouseEvent", type=kind, x=x, y=y, button="left", clickCount=count
            )

    @contextmanager
    def in_time_zone(self, name: str) -> Iterator[None]:
        """Use a time zone such as `Asia/Tokyo` until the block ends."""
        self._call("Emulation.setTimezoneOverride", timezoneId=name)
        try:
            yield
        finally:
            self._call("Emulation.setTimezoneOverride", timezoneId="")

    def logged_errors(self) -> list[str]:
        """Return the page's exceptions and log messages since it was opened."""
        self.run("0")  # flush earlier events
        messages = []
        for event in self._events:
            parameters = event.get("params", {})
            match event["method"]:
                case "Runtime.exceptionThrown":
                    messages.append(json.dumps(parameters["exceptionDetails"]))
                case "Log.entryAdded":
                    messages.append(parameters["entry"]["text"])
                case "Runtime.consoleAPICalled":
                    messages.append(json.dumps(parameters["args"]))
                case _:
                    pass
        return messages

    def requests(self) -> list[str]:
        """Return the page's network requests, excluding the page itself and its inline data."""
        urls = [
            event["params"]["request"]["url"]
            for event in self._events
            if event["method"] == "Network.requestWillBeSent"
        ]
        return [url for url in urls[1:] if not url.startswith(("data:", "blob:"))]

    def screenshot(self, path: Path, *, whole: bool = False) -> None:
        """Save a screenshot as a PNG file."""
        response = self._call("Page.captureScreenshot", captureBeyondViewport=whole)
        path.write_bytes(base64.b64decode(response["data"]))

    def _call(self, method: str, **parameters: Any) -> Message:
        self._last_id += 1
        message: Message = {"id": self._last_id, "method": method, "params": parameters}
        if self._session is not None:
            message["sessionId"] = self._session
        os.write(self._out, json.dumps(message).encode() + b"\0")
        while True:
            response = self._read()
            if response.get("id") == self._last_id:
                if "error" in response:
                    raise PageFailed(f"{method}: {response['error']}")
                result: Message = response["result"]
                return result
            self._events.append(response)

    def _await_event(self, method: str) -> None:
        while not any(event["method"] == method for event in self._events):
            self._events.append(self._read())

    def _read(self) -> Message:
        while b"\0" not in self._unread:
            data = os.read(self._in, 2**20)
            if not data or len(self._unread) > MESSAGE_BYTES_MAX:
                raise PageFailed("the browser exited, or its message is too large")
            self._unread += data
        line, _, self._unread = self._unread.partition(b"\0")
        message: Message = json.loads(line)
        return message
