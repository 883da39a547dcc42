"""Work after a response, and requests to the URLs of an application's own functions."""

import json
import pathlib
import re
import signal

from cluster import HOLD, ClusterCase, wait_for
from python_apps_test import AppCase
from web_apps import Site

BACKGROUND = HOLD + """
import asyncio, skep
async def handle(scope, receive, send):
    assert scope["type"] == "http"
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": os.environ["SKEP_INSTANCE"].encode()})
    if gate := scope["path"][1:]:
        await asyncio.to_thread(hold, gate)
        print("finished", skep.function("echo").call(gate))
"""


class Background(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def deploy(self, version):
        self.cluster.deploy_python("site", BACKGROUND, web="{login: none}", calls="[echo]", timeout="10m", env=f"{{VERSION: v{version}}}",
                                   scaling="{concurrency: 1, max: 1, idle: 1s}", resources="{cpu: 100m, memory: 128Mi}")
        return self.cluster.rows("function", "show", "site")[0]["revision"]

    def outlast_an_idle_instance(self):
        self.cluster.call("echo", "1")
        wait_for(lambda: not self.cluster.ps("echo"), "an idle instance stops")

    def test_the_work_outlasts_idleness_and_a_deploy(self):
        self.cluster.deploy_python("echo", "def handle(payload): return payload", scaling="{idle: 2s}", resources="{cpu: 100m, memory: 64Mi}")
        revision = self.deploy(1)
        site = Site(self.cluster, "site").wait_routed()
        instance = site.request("GET", "/work").body
        self.outlast_an_idle_instance()
        self.assertEqual(site.request("GET", "/").body, instance)
        self.deploy(2)
        wait_for(lambda: site.request("GET", "/").body != instance, "the new revision serves")
        self.outlast_an_idle_instance()
        self.cluster.release("site", "work", revision)
        wait_for(lambda: b"finished work" in self.cluster.skep("logs", "site").stdout, "the work finishes")
        wait_for(lambda: not self.cluster.ps("site"), "the instances stop")


class Siblings(AppCase):
    def test_a_function_reaches_the_public_urls_from_its_first_deploy_on(self):
        self.skep("deploy", "siblings.py")
        url = self.url("siblings-opened")
        expected = {way: f"{url}/{way} 0" for way in ("enter", "python", "curl", "spawn", "forkserver", "server")}
        expected.update({"upload": f"{url}/upload {5 << 20}", "asyncio": "HTTP/1.1 200 OK", "closed": 401, "other host": 404})
        self.assertEqual(json.loads(self.cluster.call("siblings-client", "{}")), expected)


USER = """
import skep
app = skep.App("{}")

@app.function(cpu=0.1)
def user():
    return globals()["site"].get_web_url()
"""
SITE = """
@app.function(cpu=0.1)
@skep.wsgi_app()
def site():
    return site.get_web_url()
"""


class EarlyDeploys(AppCase):
    def deploy(self, source, *words, check=True):
        (self.folder / "early.py").write_text(source)
        return self.skep("deploy", "early.py", *words, check=check)

    def test_a_failed_deploy_leaves_no_new_web_function(self):
        source = USER.format("broken")
        self.deploy(source, "--at-once")
        self.assertIn("--check-index", self.deploy(source + SITE, "--public", "--check-index=0", check=False).stderr)
        self.assertIn("no start", self.deploy(source + SITE + "assert skep.is_local(), 'no start'", "--public", check=False).stderr)
        self.assertEqual(self.names("function", "broken-"), ["broken-user"])

    def test_a_first_deploy_is_no_release_and_a_private_sibling_is_not_served(self):
        source = USER.format("early").replace('globals()["site"]', "site") + SITE
        self.deploy(source, "--public", "--hold", "--no-trial")
        self.assertNotIn("early-site", [row["function"] for row in self.cluster.rows("release", "status")])
        self.assertIn("without a token", self.deploy(source, "--function=site", "--at-once").stderr)
        plan = self.deploy(source, "--function=user", "--public", "--plan").stdout
        self.assertFalse(json.JSONDecoder().raw_decode(plan)[0]["functions"]["early-user"].get("calls"))


class SiblingsOnPorts(Siblings):
    """The URLs are https://HOST:PORT."""

    @classmethod
    def prepare(cls):
        config = pathlib.Path(cls.cluster.data, "w1/config.yaml")
        cls.cluster.kill("w1", signal.SIGTERM)
        config.write_text(re.sub(r"(?m)^functions:.*\n", "", config.read_text()))
        cls.cluster.restart("w1")
        cls.cluster.deploy_python("first", "def handle(payload): pass", web="{}")
        wait_for(lambda: cls.cluster.rows("function", "show", "first")[0]["url"].startswith("https:"), "the gateway opens ports")
