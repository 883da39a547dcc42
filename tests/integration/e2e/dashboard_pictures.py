"""Makes the pictures of docs/operate/monitoring.md: a small cluster under load, in which a bad revision is deployed and a node is cordoned.

usage: dashboard_pictures.py FOLDER [SECONDS]      as root, with PYTHONPATH=tests/lib and SKEP_BIN; the charts are full after 900 s
"""

import json
import math
import os
import ssl
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPSConnection

from browser import Browser
from cluster import Cluster

CODE = """import random, time
def handle(payload):
    print("{verb}", random.randrange(20000, 21000), flush=True)
    time.sleep(random.lognormvariate(0, 0.4) * {seconds})
    if random.random() < {failing}:
        open("fonts/Inter.ttf")
"""
# What each prints, how long it takes, and its calls a second.
FUNCTIONS = {"invoice-pdf": ("render invoice", 0.08, 2), "thumbnail": ("resize picture", 0.01, 4), "maps/geocode": ("look up address", 0.003, 6)}
SHOTS = (("overview", "#/", 1280, 1180, "light"), ("function", "#/functions/invoice-pdf", 1280, 1180, "dark"), ("phone", "#/", 390, 780, "light"))


def deploy(cluster: Cluster, name: str, failing: float = 0) -> None:
    verb, seconds, _ = FUNCTIONS[name]
    cluster.deploy_python(name, CODE.format(verb=verb, seconds=seconds, failing=failing), resources="{cpu: 250m}", scaling="{max: 4}", retries="{max: 0}")


def load(web: dict[str, str], name: str, seconds: float) -> None:
    connection = HTTPSConnection(web["url"].removeprefix("https://"), context=ssl.create_default_context(cafile=web["ca"]))
    space, _, own = name.rpartition("/")
    until = time.monotonic() + seconds
    while time.monotonic() < until:
        connection.request("POST", f"/api/v1/namespaces/{space or 'default'}/functions/{own}/call", "1", {"Authorization": f"Bearer {web['token']}"})
        connection.getresponse().read()
        # lint: allow sleep-in-test: the pace of the load
        time.sleep(1 / FUNCTIONS[name][2] / (1 + 0.4 * math.sin(time.monotonic() / (3 * len(name)))))
    connection.close()


def stage(cluster: Cluster, folder: str, seconds: float) -> None:
    with open(os.path.join(os.path.dirname(cluster.contexts), "web.json"), encoding="utf-8") as f:
        web = json.load(f)
    cluster.skep("namespace", "create", "maps")
    for name in FUNCTIONS:
        deploy(cluster, name)
    with ThreadPoolExecutor() as pool:
        loads = [pool.submit(load, web, name, seconds + 40) for name in FUNCTIONS]
        time.sleep(seconds * 0.75)  # lint: allow sleep-in-test: the charts fill
        deploy(cluster, "invoice-pdf", failing=0.25)
        cluster.skep("node", "cordon", "n2", "--reason", "a new disk")
        cluster.deploy_python("embed", "def handle(payload): pass\n", resources="{memory: 8Ti}", scaling="{min: 1}")
        time.sleep(seconds * 0.25)  # lint: allow sleep-in-test: the charts fill
        browser = Browser(os.path.join(cluster.folder, "browser"))
        try:
            browser.open(f"{web['url']}/#token={web['token']}")
            for name, address, width, height, scheme in SHOTS:
                browser.screen(width, height, scheme)
                browser.script("location.hash = arguments[0]", address)
                browser.shows("main", "It began with revision", "Calls per second", "FileNotFoundError" if name == "function" else "the cheapest change")
                browser.picture(os.path.join(folder, f"{name}.webp"))
        finally:
            browser.close()
        for each in loads:
            each.result()


def main() -> None:
    if len(sys.argv) not in (2, 3):
        sys.exit(__doc__)
    cluster = Cluster(schedulers=1, agents=2)
    try:
        cluster.start()
        stage(cluster, sys.argv[1], float(sys.argv[2]) if len(sys.argv) == 3 else 900)
    finally:
        cluster.stop()


if __name__ == "__main__":
    main()
