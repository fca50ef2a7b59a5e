"""Drives the web console's pages in a browser."""

import json

from tests.support.servers.browser import Browser, PageFailed

WAIT_TIMEOUT_MS = 60_000

LONG_NAME = "n" * 249

PAGES = {
    "/": "news",
    "/topics/news": "line 79",
    "/topics/news/groups": "ann",
    "/topics/news/partitions": "Next offset",
    "/topics/news/settings": "retention.ms",
    "/groups": "ann",
    "/groups/ann": "nnn",
    f"/topics/{LONG_NAME}": "nnn",
    "/schemas": "orders-value",
    "/schemas/orders-value": "Version 2",
    "/transactions": "No open transaction",
    "/topics/news/table": "no Iceberg catalog",
    "/topics/news/access": "do not enforce ACLs",
    "/access": "no users with a password",
    "/access/acls": "do not enforce ACLs",
    "/access/quotas": "billing",
    "/brokers": "controller",
    "/brokers/configs": "log.retention.ms",
    "/sql": "Each topic is a table",
}
"""The pages of the console, each with a text that it shows once the test data has loaded."""


def _control(text: str) -> str:
    return f"""[...document.querySelectorAll("button, a, summary")].findLast(
        (each) => each.innerText.trim() === {json.dumps(text)} && each.checkVisibility())"""


class Page:
    """A console page, driven like a user with a mouse and a keyboard."""

    def __init__(self, browser: Browser, url: str, **display: object) -> None:
        self.browser = browser
        browser.set_display(**display)  # type: ignore[arg-type]
        browser.visit(url)

    def wait_for(self, expression: str) -> object:
        """Wait until a JavaScript expression is truthy, and return its value."""
        try:
            return self._poll(expression)
        except PageFailed as error:
            error.add_note(f"The page logged: {self.browser.logged_errors()}")
            raise

    def _poll(self, expression: str) -> object:
        return self.browser.run(f"""new Promise((resolve, reject) => {{
          const deadline = performance.now() + {WAIT_TIMEOUT_MS};
          const poll = () => {{
            const seen = (() => {{ try {{ return {expression}; }} catch {{ return null; }} }})();
            if (seen) resolve(seen);
            else if (performance.now() > deadline) reject(new Error(document.body.innerText));
            else setTimeout(poll, 20);
          }};
          poll();
        }})""")

    def wait_for_text(self, text: str) -> None:
        """Wait until `text` is visible."""
        self.wait_for(f"document.body.innerText.includes({json.dumps(text)})")

    def click(self, text: str) -> None:
        """Wait for an element with this text, and click it."""
        self.wait_for(f"({_control(text)}.click(), true)")

    def double_click(self, text: str, *, between: str = "true") -> None:
        """Double-click an element with the mouse. The second click waits for `between`."""
        self.wait_for(f"({_control(text)}.scrollIntoView({{ block: 'center' }}), true)")
        box = self.browser.run(f"{_control(text)}.getBoundingClientRect().toJSON()")
        x, y = box["x"] + box["width"] / 2, box["y"] + box["height"] / 2
        self.browser.click_at(x, y)
        self.wait_for(between)
        self.browser.click_at(x, y, count=2)

    def click_label(self, text: str) -> None:
        """Click on the field with this label."""
        labels = "[...document.querySelectorAll('label')]"
        has_text = f"(each) => each.innerText.trim() === {json.dumps(text)}"
        self.wait_for(f"({labels}.find({has_text}).click(), true)")

    def choose(self, label: str, text: str) -> None:
        """Select the option `text` in the drop-down list with this label."""
        select = f"document.querySelector('select[aria-label=\\'{label}\\']')"
        option = f"[...{select}.options].find((each) => each.text === {json.dumps(text)})"
        change = f"{select}.dispatchEvent(new Event('change'))"
        self.wait_for(f"(({option}).selected = true, {change}, true)")

    def type(self, selector: str, text: str) -> None:
        """Replace the text of an input."""
        self.wait_for(f"""(() => {{
          const input = document.querySelector({json.dumps(selector)});
          input.value = {json.dumps(text)};
          return input.dispatchEvent(new Event("input", {{ bubbles: true }}));
        }})()""")

    def choose_file(self, name: str, content: str) -> None:
        """Choose a file, whose content is the value of a JavaScript expression."""
        self.wait_for(f"""(() => {{
          const input = document.querySelector("input[type=file]");
          const transfer = new DataTransfer();
          transfer.items.add(new File([{content}], {json.dumps(name)}));
          input.files = transfer.files;
          return input.dispatchEvent(new Event("change"));
        }})()""")

    def text(self) -> str:
        """Return the visible text."""
        return self.browser.run("document.body.innerText")

    def press(self, key: str) -> None:
        """Press a key on the focused element."""
        self.browser.press(key)
