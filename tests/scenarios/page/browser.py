"""A tab of headless Chromium, with the checks that hold for every state of the status page."""

import re
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import ConsoleMessage, Locator, Page, Request, expect, sync_playwright

# Without these flags, Chromium contacts its maker's hosts.
FLAGS = [
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]
TIMEOUT_MS = 90_000
# Every key, value and secret of the scenarios has one of these texts.
PRIVATE = ["private-key", "private-value", "private-secret", "a secret that members share"]
TAG = "<img src=x onerror=alert(1)>"
LOST = "No contact with the server"

OVERFLOWING = """() => [...document.querySelectorAll("html, section, .scroll")]
    .filter((it) => it.scrollWidth > it.clientWidth).map((it) => it.id || it.tagName)"""


class Tab:
    """Collects the faults that the browser sees."""

    def __init__(self, page: Page, url: str, screenshots: Path) -> None:
        self.page, self.url, self.screenshots = page, url, screenshots
        self.faults: list[str] = []
        self.requests: list[Request] = []
        self.finished: list[Request] = []
        # Chromium logs each failed request as an error.
        self.may_lose_server = False
        page.on("console", self.on_console)
        page.on("pageerror", lambda error: self.faults.append(str(error)))
        page.on("request", lambda request: self.requests.append(request))
        page.on("requestfinished", lambda request: self.finished.append(request))

    def on_console(self, message: ConsoleMessage) -> None:
        is_about_poll = message.type == "debug" or message.location["url"].endswith("/status.json")
        if not (self.may_lose_server and is_about_poll):
            self.faults.append(message.text)

    def open(self) -> None:
        response = self.page.goto(self.url)
        assert response and "default-src 'none'" in response.headers["content-security-policy"]

    def find(self, selector: str) -> Locator:
        return self.page.locator(selector)

    def await_verdict(self, verdict: str) -> None:
        expect(self.find("#verdict")).to_have_text(verdict)
        expect(self.page).to_have_title(re.compile(verdict))

    def await_update(self) -> None:
        expect(self.find("#updated")).not_to_have_text(self.find("#updated").inner_text())

    def look(self, name: str) -> None:
        """Checks the text and the layout at three widths, and saves screenshots."""
        text = self.find("body").inner_text()
        assert not any(word in text for word in ["undefined", "NaN", "null", "Infinity", "[object"]), text
        assert self.find("img").count() == 0, "a name has become markup"
        for device, width, is_dark in [("phone", 360, True), ("tablet", 840, True), ("desktop", 1100, False)]:
            self.page.set_viewport_size({"width": width, "height": 700})
            self.page.emulate_media(color_scheme="dark" if is_dark else "light")
            self.page.screenshot(path=self.screenshots / f"{name}-{device}.png", full_page=True, caret="initial")
            overflowing = self.page.evaluate(OVERFLOWING)
            assert not overflowing, f"{overflowing} scroll sideways on a {device}"

    def check_traffic(self) -> None:
        assert not self.faults, self.faults
        assert {(it.method, it.url) for it in self.requests} == {
            ("GET", self.url + name) for name in ["", "page.css", "page.js", "status.json"]
        }
        bodies = [response.text() for it in list(self.finished) if (response := it.response()) and response.ok]
        assert any('"verdict":' in body for body in bodies)
        for body in bodies:
            assert not any(text in body for text in PRIVATE), body


@contextmanager
def new_tab(url: str, screenshots: Path) -> Iterator[Tab]:
    """Starts Chromium. After the block, checks its console, and all its requests and responses."""
    expect.set_options(timeout=TIMEOUT_MS)
    with sync_playwright() as playwright:
        with playwright.chromium.launch(executable_path=shutil.which("chromium"), args=FLAGS) as browser:
            tab = Tab(browser.new_page(), url, screenshots)
            tab.page.set_default_timeout(TIMEOUT_MS)
            try:
                yield tab
                tab.check_traffic()
            except Exception:
                print(tab.find("body").inner_text(), tab.faults)
                raise
