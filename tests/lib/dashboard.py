"""What the dashboard's themes share: a cluster, one Chromium, and signing in with a role."""

import json
import os
import unittest

import browser
from browser import Browser
from cluster import ClusterCase, wait_for

MARKUP = "<img src=x onerror=window.taken=1>"
ROWS = "main tbody tr"


@unittest.skipUnless(browser.installed(), "no Chromium")
class DashboardCase(ClusterCase):
    """Each test begins on the overview, as root, and fails if a script or the security policy complains."""

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        with open(os.path.join(os.path.dirname(cls.cluster.contexts), "web.json"), encoding="utf-8") as f:
            cls.web = json.load(f)
        cls.tokens = {}
        cls.browser = Browser(os.path.join(cls.cluster.folder, "browser"))

    @classmethod
    def tearDownClass(cls) -> None:
        cls.browser.close()
        super().tearDownClass()

    def setUp(self) -> None:
        self.browser.screen(1280, 900)
        self.open(self.web["token"])

    def tearDown(self) -> None:
        self.assertEqual(self.browser.complaints(), [])

    def open(self, token: str, url: str = "") -> None:
        self.browser.open(f"{url or self.web['url']}/#token={token}")
        wait_for(lambda: self.address() == "#/", "the page has taken the token")  # Until then it is the last test's.
        self.browser.shows("#pause", "Live")

    def token(self, role: str, scope: str = "cluster") -> str:
        name = f"{role}-{scope.replace('/', '-')}"
        if name not in self.tokens:
            self.tokens[name] = self.cluster.skep("token", "create", name, "--role", role, "--in", scope).stdout.decode().strip()
        return self.tokens[name]

    def sign_in(self, role: str, scope: str, address: str) -> None:
        self.open(self.token(role, scope))
        self.go(address)

    def go(self, address: str) -> None:
        """Returns once the page has drawn it."""
        self.browser.script("""return location.hash === arguments[0] || new Promise((done) => {
            addEventListener('hashchange', () => done(), {once: true}); location.hash = arguments[0] })""", address)

    def address(self) -> str:
        return str(self.browser.script("return location.hash"))

    def stub(self, answer: str) -> None:
        """Until the test ends, the script `answer(path, real)` answers the page's requests; real() sends one."""
        self.addCleanup(self.browser.ask, "POST", "/refresh")
        self.browser.script(f"const sent = fetch, answer = {answer}; window.fetch = async (path, options) => answer(path, () => sent(path, options))")

    def ask(self, label: str, *says: str, within: str = "main") -> None:
        """Opens the dialog of an action, which must name the cluster and say the texts."""
        self.browser.click(f"{within} .action:not([aria-disabled])", label)
        self.browser.shows("dialog[open]", "Cluster\ndev", *says)

    def confirm(self, done: str) -> None:
        self.browser.click("dialog .primary")
        self.browser.shows("#toast", done)
        self.assertEqual(self.browser.text("dialog"), "")

    def confirm_too_late(self, change: str) -> None:
        """The dialog names what has changed since it was opened, and sends nothing."""
        self.browser.click("dialog .primary")
        self.browser.shows("dialog [role=alert]", f"Nothing was done: {change}")
        self.browser.click("dialog button", "Close")

    def is_disabled(self, label: str, permission: str, within: str = "main") -> None:
        """A click on the action gives the reason, and opens no dialog."""
        self.browser.click(f"{within} .action[aria-disabled=true]", label)
        self.browser.shows("#toast", f"You lack the permission {permission}.")
        self.assertEqual(self.browser.text("dialog"), "")

    def check_pages(self, pages: dict[str, list[str]], accessible: bool = True) -> None:
        """On a phone, each page shows its texts as text, and fits. accessible: each control has a name, too."""
        b = self.browser
        b.screen(360, 740)
        for address, texts in pages.items():
            self.go(address)
            wait_for(lambda: "Loading" not in b.text("main"), f"{address} is loaded")
            # A phone leaves out some columns: all text counts.
            wait_for(lambda: all(text in b.script("return document.querySelector('main').textContent") for text in texts), f"{address}: {texts}")
            self.assertEqual(b.script("return [document.querySelectorAll('main img, [onerror]').length, window.taken]"), [0, None], address)
            self.assertLessEqual(b.script("return document.documentElement.scrollWidth"), 360, address)
            nameless = [node for node in (b.devtools("Accessibility.getFullAXTree")["nodes"] if accessible else [])
                        if node.get("role", {}).get("value") in ("link", "button", "searchbox", "combobox", "image", "table") and not node["name"]["value"]]
            self.assertEqual(nameless, [], address)
