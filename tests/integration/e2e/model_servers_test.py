"""The real llama-server and gunicorn, from conda-forge. SKEP_STARTS sets the number of cold starts and of restores."""

import json
import os
import re
import shutil
import unittest
from pathlib import Path

from canaries import traffic
from cluster import FAILED, ClusterCase, run, wait_for
from projects import write_files
from tiny_model import write_model
from web_apps import Site

GUIDE = (Path(__file__).resolve().parents[3] / "docs/guides/model-servers.md").read_text()
CHAT = Path(__file__).resolve().parents[3] / "docs/examples/chat/app.py"
STARTS = int(os.environ.get("SKEP_STARTS", "3"))
INSTALL_SECONDS = 600
APP = "def app(environ, start):\n    start('200 OK', [])\n    return [b'good']\n"


def block(language: str, start: str = "") -> str:
    return re.search(rf"(?s)```{language}\n({re.escape(start)}.*?)```", GUIDE)[1]


@unittest.skipUnless(shutil.which("micromamba"), "micromamba is not installed")
class ModelServers(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.environ.setdefault("MAMBA_ROOT_PREFIX", os.path.join(cls.cluster.folder, "mamba"))
        cls.cluster.environ["XDG_CACHE_HOME"] = os.path.join(cls.cluster.folder, "cache")
        cls.llama = Path(cls.cluster.folder, "llama")
        cls.llama.mkdir()
        write_model(cls.llama / "model.gguf")
        cls.token = cls.cluster.rows("token", "create", "chat", "--role", "invoker", "--in", "default")[0]["token"]

    def deploy_llama(self, more: str, snapshot: bool = False) -> Site:
        """Deploys the guide's manifest, with less CPU so that two instances fit."""
        manifest = block("yaml").replace("cpu: 2", "cpu: 500m").replace('"2"', '"1"')
        if not snapshot:
            manifest = re.sub(r"(?m)^(snapshot|after_restore): .*\n", "", manifest)
        write_files(self.llama, {"skep.yaml": manifest + more})
        self.cluster.skep("deploy", self.llama, timeout=INSTALL_SECONDS)
        site = Site(self.cluster, "llama")
        wait_for(lambda: self.chat(site) not in (401, 404), "llama is routed")
        return site

    def chat(self, site: Site) -> int:
        body = json.dumps({"messages": [{"role": "user", "content": "Hello"}], "max_tokens": 4})
        return site.request("POST", "/v1/chat/completions", body, Authorization=f"Bearer {self.token}", content_type="application/json").status

    def starts_from_zero(self, site: Site) -> list[tuple[int, str]]:
        """The status of each request, and the origin of the instance that it has started."""
        seen = []
        for _ in range(STARTS):
            wait_for(lambda: not self.cluster.ps("llama"), "llama is scaled to zero")
            seen.append((self.chat(site), self.cluster.ps("llama")[0]["origin"].replace("standby", "restored")))
        return seen

    def test_cold_starts_wait_for_the_model(self) -> None:
        self.assertEqual(self.starts_from_zero(self.deploy_llama("scaling: {idle: 2s}\n")), [(200, "cold")] * STARTS)

    def test_the_python_file_serves(self) -> None:
        folder = Path(self.cluster.folder, "program")
        write_files(folder, {"llama.py": block("python", "# llama.py").replace("cpu=2", "cpu=0.5")})
        write_model(folder / "model.gguf")
        self.cluster.skep("deploy", "llama.py", cwd=folder, timeout=INSTALL_SECONDS)
        self.addCleanup(self.cluster.skep, "function", "delete", "llama-serve", "--yes")
        site = Site(self.cluster, "llama-serve")
        wait_for(lambda: self.chat(site) == 200, "llama-serve answers")

    def test_restores_have_the_model(self) -> None:
        site = self.deploy_llama("scaling: {idle: 2s}\n", snapshot=True)
        wait_for(lambda: b"offered" in self.cluster.skep("snapshot", "list", "llama").stdout, "a snapshot", 120)
        self.assertEqual(self.starts_from_zero(site), [(200, "restored")] * STARTS)

    def test_deploys_under_load_fail_no_request(self) -> None:
        site = self.deploy_llama("")
        with traffic(lambda: self.chat(site)) as seen:
            for number in range(STARTS):
                self.deploy_llama(f"env: {{DEPLOY: '{number}'}}\n")
        self.assertEqual(seen.keys(), {200})

    def test_the_chat_example_streams_also_without_a_scheduler(self) -> None:
        self.deploy_llama("scaling: {min: 1, max: 1, concurrency: 1}\n")
        self.cluster.skep("deploy", shutil.copy(CHAT, self.cluster.folder), timeout=INSTALL_SECONDS)
        self.addCleanup(self.cluster.skep, "function", "delete", "chat", "--yes")
        chat, login = Site(self.cluster, "chat"), {"Authorization": f"Bearer {self.token}"}
        wait_for(lambda: chat.request("GET", "/?tokens=8", **login).body == b"a" * 8, "the app answers")
        with chat.open("GET", "/?tokens=100000", **login) as left:
            self.assertEqual(left.read(3), b"aaa")
        wait_for(lambda: b"cancel task" in self.cluster.skep("logs", "llama").stdout, "the model's request ends")
        wait_for(lambda: self.cluster.nodes()["n1"]["state"] == "ready" and chat.request("GET", "/?tokens=1", **login).status == 200, "the model is free")
        self.cluster.kill("s1")
        try:
            self.assertEqual([chat.request("GET", "/?tokens=8", **login).body for _ in range(20)], [b"a" * 8] * 20)
        finally:
            self.cluster.restart("s1")
            self.cluster.elected()

    def test_the_openai_client_streams_a_reply(self) -> None:
        site, client = self.deploy_llama(""), os.path.join(self.cluster.folder, "client")
        made = run(["micromamba", "create", "-yq", "-p", client, "-c", "conda-forge", "openai"], timeout=INSTALL_SECONDS, env=self.cluster.environ)
        self.assertEqual(made.returncode, 0, made.stderr.decode())
        # Not every resolver knows the names under localhost.
        resolver = "import socket\nlookup = socket.getaddrinfo\nsocket.getaddrinfo = lambda _, *more, **named: lookup('127.0.0.1', *more, **named)\n"
        program = resolver + block("python", "from openai")
        said = run([f"{client}/bin/python", "-c", program], env={"OPENAI_BASE_URL": f"http://{site.host}/v1", "OPENAI_API_KEY": self.token})
        self.assertRegex(said.stdout.decode(), "^[a-z ]{32,}$", said.stderr.decode())

    def test_gunicorn_with_an_import_error_replaces_nothing(self) -> None:
        folder = os.path.join(self.cluster.folder, "site")
        manifest = "name: site\nserver: [gunicorn, --bind, ':$PORT', 'app:app']\npackages: {conda: [gunicorn]}\nweb: {login: none}\nscaling: {min: 1}\n"
        write_files(folder, {"skep.yaml": manifest + "resources: {cpu: 250m}\n", "app.py": APP})
        self.cluster.skep("deploy", folder, timeout=INSTALL_SECONDS)
        self.addCleanup(self.cluster.skep, "function", "delete", "site", "--yes")
        site = Site(self.cluster, "site").wait_routed()
        write_files(folder, {"app.py": "import absent\n" + APP})
        with traffic(lambda: site.request("GET", "/").body) as seen:
            self.fails(FAILED, "deploy", folder, says=r"(?s)No module named 'absent'.*did not start: .*before it was ready.*back to revision")
        self.assertEqual(seen.keys(), {b"good"})


if __name__ == "__main__":
    unittest.main()
