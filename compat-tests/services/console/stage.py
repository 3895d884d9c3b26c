"""What the cases share: three secured nodes, a proxy with a path prefix before the console of one, and Chromium.

A case takes names of its own for what it creates, because the nodes serve all cases of a run.
"""

import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from harness import nginx
from harness.web import Site, password
from playwright.sync_api import expect, sync_playwright
from proxy import PREFIX, Proxy

# Put into every field that a client can name. `Tab.audit` fails if it has become an element.
MARKUP = "<img src=x onerror=alert(1) class=injected>\"'&amp;"
OPEN = ExitStack()
QUIET = ["--disable-background-networking", "--disable-component-update", "--disable-sync", "--no-first-run"]
TAGS = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"]
AXE = """async (only) => (await axe.run({runOnly: only, resultTypes: ["violations"], preload: false})).violations
    .map((found) => `${found.id}: ${found.nodes[0].html.slice(0, 200)} ${found.nodes[0].failureSummary}`)"""
WIDE, NARROW = {"width": 1360, "height": 860}, {"width": 320, "height": 720}
LIMIT_MS = 30_000


@cache
def site() -> Site:
    """The three nodes, with the users of `harness.web`."""
    return OPEN.enter_context(Site(Path(os.environ["OTTLA_WORK"]) / "nodes", 3, secured=True))


@cache
def proxy_url() -> str:
    """The address of the proxy before node 2."""
    console = site().listener("console", 2)
    if nginx.PROGRAM:
        return OPEN.enter_context(closing(nginx.Nginx([console], PREFIX))).urls[console] + "/"
    return OPEN.enter_context(Proxy(console)).url


@cache
def browser() -> Any:
    """Debian's Chromium. It resolves no name but other.test, a foreign name for this machine."""
    expect.set_options(timeout=LIMIT_MS)
    names = "--host-resolver-rules=MAP other.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"
    chromium = OPEN.enter_context(sync_playwright()).chromium
    return OPEN.enter_context(chromium.launch(executable_path=shutil.which("chromium"), args=[*QUIET, names]))


class Tab:
    """One person's browser; `page` is Playwright's. It fails at its end if the browser's console has had an error."""

    def __init__(self, user: str | None = "admin", url: str | None = None, **options: Any) -> None:
        self.url = url or proxy_url()
        options = {"viewport": WIDE, "ignore_https_errors": bool(nginx.PROGRAM), **options}
        self.context = browser().new_context(**options)
        self.context.set_default_timeout(LIMIT_MS)
        self.page = self.context.new_page()
        self.errors: list[str] = []
        self.page.on("console", lambda said: self.errors.append(said.text) if said.type == "error" else None)
        self.page.on("pageerror", lambda error: self.errors.append(str(error)))
        if user:
            self.go("")
            self.log_in(user, password(user))
            expect(self.page.get_by_role("button", name="Log out")).to_be_visible()

    def __enter__(self) -> "Tab":
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure:
            print(self.page.url, self.page.locator("body").inner_text()[:3000], sep="\n")
        self.context.close()
        assert failure or not self.errors, f"errors in the browser's console: {self.errors}"

    def go(self, path: str) -> None:
        """Opens a page by its path below the console's root."""
        self.page.goto(self.url + path)

    def log_in(self, user: str, secret: str) -> None:
        """Fills in the login page."""
        self.fill({"Username": user, "Password": secret})
        self.press("Log in")

    def fill(self, fields: dict[str, str]) -> None:
        """Types into fields, or chooses options, by their labels."""
        for label, value in fields.items():
            control = self.page.get_by_label(label, exact=True)
            if control.evaluate("control => control.tagName") == "SELECT":
                control.select_option(value)
            else:
                control.fill(value)

    def press(self, name: str) -> None:
        """Uses the first button or link of this name in the page's content, by the keyboard."""
        main = self.page.get_by_role("main")
        named = [main.get_by_role(role, name=name, exact=True) for role in ("button", "link")]
        named[0].or_(named[1]).first.press("Enter")

    def shows(self, *texts: str) -> None:
        """Waits until the page's content has these texts."""
        for text in texts:
            expect(self.page.get_by_role("main")).to_contain_text(text)

    def row(self, text: str) -> Any:
        """The first row of a table with this text."""
        return self.page.get_by_role("row").filter(has_text=text).first

    @contextmanager
    def refused(self, status: int) -> Iterator[None]:
        """The block gets a page with this status, which Chromium logs as an error."""
        with self.page.expect_console_message(lambda said: f"status of {status}" in said.text):
            yield
        self.errors = [error for error in self.errors if f"status of {status}" not in error]

    def audit(self, name: str) -> None:
        """axe finds nothing in either theme, no markup of a client is an element, and the page fits a phone."""
        self.page.wait_for_load_state()
        assert self.page.locator(".injected").count() == 0, f"{name}: a client's markup has become an element"
        if not self.page.evaluate("'axe' in window"):
            self.page.evaluate(Path(os.environ["OTTLA_AXE"]).read_text() + "; 0")
        # Only colours differ between the themes.
        for theme, rules in (("dark", ["color-contrast", "link-in-text-block"]), ("light", TAGS)):
            self.page.emulate_media(color_scheme=theme)
            violations = self.page.evaluate(AXE, rules)
            self._save(f"{name}-{theme}")
            assert not violations, f"{name}, {theme}: {violations}"
        self.page.set_viewport_size(NARROW)
        width = self.page.evaluate("document.documentElement.scrollWidth")
        self._save(f"{name}-narrow")
        self.page.set_viewport_size(WIDE)
        assert width <= NARROW["width"], f"{name} is {width} px wide on a phone"

    def _save(self, name: str) -> None:
        if folder := os.environ.get("OTTLA_SCREENSHOTS"):
            self.page.screenshot(path=Path(folder) / f"{name}.png", full_page=True, caret="initial")
