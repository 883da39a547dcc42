"""Headless Chromium, driven through chromedriver by the WebDriver protocol (www.w3.org/TR/webdriver2).

It resolves only localhost and its subdomains, so it reaches this machine's loopback alone, and it keeps its files in the folder that it is given.
"""

import base64
import http.client
import json
import os
import pathlib
import re
import shutil
from typing import Any

from cluster import COMMAND_SECONDS, reserve_port, spawn, wait_for

ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
ENTER, ESCAPE, TAB, LEFT, RIGHT = "\ue007", "\ue00c", "\ue004", "\ue012", "\ue014"
# The page changes while a test looks at it.
PASSING = ("no such element", "stale element reference", "element click intercepted", "element not interactable")


class BrowserError(AssertionError):
    def __init__(self, error: str, message: str) -> None:
        super().__init__(f"{error}: {message}")
        self.error = error


def installed() -> bool:
    return all(map(shutil.which, ("chromium", "chromedriver")))


class Browser:
    def __init__(self, folder: str) -> None:
        self.downloads = os.path.join(folder, "downloads")
        os.makedirs(self.downloads)
        said = os.path.join(folder, "driver.log")
        with open(said, "wb") as log:
            # With port 0, chromedriver draws a port for IPv6, and then takes it for IPv4 too, although another server has reserved it.
            self.driver = spawn(["chromedriver", f"--port={reserve_port()}"], stdout=log, stderr=log, env={**os.environ, "HOME": folder, "TMPDIR": folder})

        def port() -> list[str]:
            with open(said, encoding="utf-8") as f:
                return re.findall(r"successfully on port (\d+)\.", f.read())

        self.port, self.session = int(wait_for(port, "chromedriver listens")[0]), ""
        flags = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update",
                 "--disable-sync", "--disable-dev-shm-usage", "--hide-scrollbars", "--no-proxy-server",
                 "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost, EXCLUDE *.localhost", f"--user-data-dir={folder}/profile",
                 *(["--no-sandbox"] if os.geteuid() == 0 else [])]
        wanted = {"acceptInsecureCerts": True, "goog:loggingPrefs": {"browser": "ALL"},  # The cluster's CA is not in its store.
                  "goog:chromeOptions": {"binary": shutil.which("chromium"), "args": flags,
                                         "prefs": {"download.default_directory": self.downloads, "profile.default_content_setting_values.automatic_downloads": 1}}}
        self.session = "/" + self.ask("POST", "", {"capabilities": {"alwaysMatch": wanted}})["sessionId"]

    def close(self) -> None:
        try:
            self.ask("DELETE", "")
        finally:
            self.driver.terminate()
            self.driver.wait()

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self.port, timeout=COMMAND_SECONDS)
        try:
            connection.request(method, f"/session{self.session}{path}", json.dumps(body or {}) if method == "POST" else None)
            response = connection.getresponse()
            value = json.load(response)["value"]
        finally:
            connection.close()
        if response.status != 200:
            raise BrowserError(value["error"], value["message"])
        return value

    def devtools(self, command: str, **parameters: Any) -> Any:
        return self.ask("POST", "/goog/cdp/execute", {"cmd": command, "params": parameters})

    def open(self, url: str) -> None:
        self.ask("POST", "/url", {"url": url})

    def script(self, code: str, *args: Any) -> Any:
        return self.ask("POST", "/execute/sync", {"script": code, "args": args})

    def text(self, selector: str) -> str:
        """What is shown in all elements that fit."""
        return str(self.script("return [...document.querySelectorAll(arguments[0])].map((e) => e.innerText).join('\\n')", selector))

    def shows(self, selector: str, *texts: str) -> None:
        try:
            wait_for(lambda: all(text in self.text(selector) for text in texts), f"{selector} shows {texts}")
        except AssertionError as error:
            raise AssertionError(f"{error}\nThe page: {self.text('body')}\nIts console: {self.complaints()}") from None

    def _act(self, selector: str, text: str, action: str, body: Any) -> None:
        def done() -> bool:
            found = self.script("return [...document.querySelectorAll(arguments[0])].find((e) => e.innerText.includes(arguments[1]))", selector, text)
            try:
                return found is not None and self.ask("POST", f"/element/{found[ELEMENT]}/{action}", body) is None
            except BrowserError as error:
                if error.error in PASSING:
                    return False
                raise

        wait_for(done, f"{action} on {selector} {text}")

    def click(self, selector: str, text: str = "") -> None:
        """Clicks the first element that fits and shows the text, once there is one."""
        self._act(selector, text, "click", None)

    def double_click(self, selector: str) -> None:
        element = self.script("return document.querySelector(arguments[0])", selector)
        moves = [{"type": "pointerMove", "origin": element, "x": 0, "y": 0}, *2 * [{"type": "pointerDown", "button": 0}, {"type": "pointerUp", "button": 0}]]
        self.ask("POST", "/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": moves}]})

    def downloaded(self, name: str) -> bytes:
        """Waits for the file, and removes it."""
        path = pathlib.Path(self.downloads, name)
        try:
            wait_for(lambda: path.exists() and not any(path.parent.glob("*.crdownload")), f"{name} is downloaded")
        except AssertionError as error:
            raise AssertionError(f"{error}\nThe downloads: {os.listdir(self.downloads)}") from None
        content = path.read_bytes()
        path.unlink()
        return content

    def type(self, selector: str, keys: str) -> None:
        self._act(selector, "", "value", {"text": keys})

    def paste(self, selector: str, text: str) -> None:
        """In place of what the field holds, and Enter."""
        self.click(selector)
        self.script("document.activeElement.select()")
        self.devtools("Input.insertText", text=text)
        self.press(ENTER)

    def press(self, keys: str) -> None:
        """Keys for whatever has the focus."""
        strokes = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self.ask("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": strokes}]})

    def screen(self, width: int, height: int, scheme: str = "light") -> None:
        self.devtools("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def picture(self, path: str) -> None:
        with open(path, "wb") as f:
            f.write(base64.b64decode(self.devtools("Page.captureScreenshot", format=path.rpartition(".")[2], quality=85)["data"]))

    def complaints(self) -> list[str]:
        """Errors of scripts and of the security policy since the last look. A refused request is none."""
        entries = self.ask("POST", "/se/log", {"type": "browser"})
        return [entry["message"] for entry in entries if entry["level"] == "SEVERE" and entry["source"] != "network"]
