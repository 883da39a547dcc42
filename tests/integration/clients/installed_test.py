"""The clients as users get them: installed by pip and npm without a registry, outside the checkout, against `skep dev` and with its web.json."""

from __future__ import annotations

import base64
import hashlib
import os
import pathlib
import shutil
import sys

from cluster import DENIED, DONE, USAGE, ClusterCase, run

ROOT = pathlib.Path(__file__).resolve().parents[3]
INSTALL_SECONDS = 120

WORK = """
import os
import skep

def handle(payload):
    if payload == "fail":
        raise skep.Final("no good")
    if payload == "crash":
        os._exit(3)
    return bytes((1 << 30) + 1) if payload == "huge" else payload
"""

PYTHON = """
import asyncio, skep

def raised(action, *args, **options):
    try:
        action(*args, **options)
    except skep.Error as error:
        return type(error).__name__

f = skep.function("work")
for value in ("x", "123", {"a": [1]}, b"\\xff\\x00", None, b"\\xfe" * (4 << 20)):
    assert f.call(value) == value and f.spawn(value).result() == value
assert f.spawn(1, key="größe 1").id == f.spawn(1, key="größe 1").id
assert list(f.map(range(300))) == list(range(300))
assert asyncio.run(f.acall(7)) == 7
good, bad = f.map([1, "fail"], errors="return", priority=7, ttl="1h")
assert good == 1 and type(bad) is skep.Failed and "no good" in str(bad)
print(bad.invocation)
done, later = f.spawn(1), f.spawn(1, delay="1h")
done.result()
print(raised(f.call, "fail"), raised(f.call, "huge"), raised(f.call, "crash"), raised(skep.function("none").call),
      raised(list, skep.function("none").map([1])),
      raised(f.spawn, 2, key="größe 1"), raised(skep.Client(token="skep_" + "0" * 64).function("work").call), raised(later.result, 0.05),
      later.cancel("enough"), done.cancel(), raised(later.result), raised(skep.invocation("v-" + "0" * 25 + "1").result))
"""

NODE = """
import assert from "node:assert/strict";
import { fn } from "skep";

const thrown = (promise) => promise.catch((error) => error.name);
const f = fn("work");
for (const value of ["x", { a: [1] }, Buffer.from([255, 0]), null]) {
  assert.deepEqual([await f.call(value), await (await f.spawn(value)).result()], [value, value]);
}
const inputs = [...Array(300).keys()];
assert.deepEqual(await f.map(inputs).toArray(), inputs);
const later = await f.spawn(1, { delay: "1h" });
console.log(await thrown(f.call("fail")), await thrown(later.result({ timeout: 50 })), await later.cancel(), await thrown(later.result()));
process.stdout.write(await fn("hello").call("x"));
"""


def altered(invitation: str, at: int) -> str:
    """The invitation with one other byte, and a correct checksum."""
    fields = bytearray(base64.urlsafe_b64decode(invitation.removeprefix("skepinv_") + "==")[:-4])
    fields[at] ^= 1
    return "skepinv_" + base64.urlsafe_b64encode(fields + hashlib.sha256(fields).digest()[:4]).decode().rstrip("=")


class Installed(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.deploy_example("hello")
        # With a copy of the package beside it, which hides the runner's own module skep.
        python = ROOT / "clients/python"
        package = {str(path.relative_to(python)): path.read_bytes() for path in python.glob("skep/**/*.py")}
        cls.cluster.deploy_files("work", {"main.py": WORK, **package}, runtime="python",
                                 handler="main.py:handle", scaling="{max: 2}", retries="{max: 2}")
        # A repository of what the tree has now, committed or not.
        cls.checkout = pathlib.Path(cls.cluster.folder, "checkout")
        shutil.copytree(ROOT / "clients", cls.checkout / "clients")
        for name in ("LICENSE", "package.json", "pyproject.toml"):
            shutil.copy(ROOT / name, cls.checkout)
        for args in (["init"], ["add", "."], ["-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "-m", "clients"]):
            cls.succeeds(["git", *args], cls.checkout)
        cls.version = cls.cluster.skep("--version").stdout.decode().split()[1].partition("+")[0]

    @classmethod
    def succeeds(cls, args: list[str], folder: pathlib.Path, **more: str) -> str:
        environ = {name: value for name, value in cls.cluster.environ.items() if not name.startswith(("GIT_", "SKEP_URL", "SKEP_TOKEN", "SKEP_CA"))}
        environ["no_proxy"] = "*"
        done = run(args, timeout=INSTALL_SECONDS, cwd=folder, env={**environ, **more})
        assert done.returncode == 0, f"{args[:4]}: {done.stdout.decode()}{done.stderr.decode()}"
        return done.stdout.decode()

    def project(self, name: str) -> pathlib.Path:
        folder = pathlib.Path(self.cluster.folder, name)
        folder.mkdir()
        return folder

    def test_pip_installs_from_git_and_the_client_works(self) -> None:
        folder = self.project("python")
        site = folder / "site"
        self.succeeds([sys.executable, "-m", "pip", "install", "--no-index", "--no-cache-dir", "--disable-pip-version-check", "--target", str(site),
                       f"git+file://{self.checkout}"], folder)
        self.assertEqual(sorted(os.listdir(site)), ["bin", "skep", f"skep_client-{self.version}.dist-info"])
        self.assertIn("\nName: skep-client\n", (site / f"skep_client-{self.version}.dist-info/METADATA").read_text())
        self.assertTrue((site / "skep/py.typed").exists())
        script, programs = str(site / "bin/skep"), str(self.cluster.programs)
        self.assertEqual(self.succeeds([script, "--version"], folder, PYTHONPATH=str(site), PATH=f"{site}/bin"), f"skep-client {self.version}\n")
        self.assertRegex(self.succeeds([script, "--version"], folder, PYTHONPATH=str(site), PATH=f"{site}/bin:{programs}"), r"^skep \d")
        said = self.succeeds([sys.executable, "-c", "import skep; print(skep.function('hello').call('x'))"], folder, PYTHONPATH=str(site))
        self.assertEqual(said, "b'hello, x\\n'\n")
        failed, errors = self.succeeds([sys.executable, "-c", PYTHON], folder, PYTHONPATH=str(site)).splitlines()
        self.assertEqual(errors, "Failed Failed Crashed Invalid Invalid Invalid Denied NotEnded True False Canceled Gone")
        # The cluster tells what became of it, and skep.Final was the runner's.
        self.assertEqual(self.cluster.rows("result", failed, check=False)[0]["attempts"], 1)

    def test_an_editable_install_follows_the_checkout(self) -> None:
        for name, source in (("root", self.checkout), ("package", self.checkout / "clients/python")):
            folder = self.project(f"editable {name}")
            self.succeeds([sys.executable, "-m", "venv", "--without-pip", "venv"], folder)
            python = str(folder / "venv/bin/python")
            self.succeeds([sys.executable, "-m", "pip", "--python", python, "install", "--no-index", "--no-cache-dir", "--disable-pip-version-check",
                           "--editable", str(source)], folder, PYTHONPATH="")
            found = self.succeeds([python, "-B", "-c", "import skep; print(skep.__file__)"], folder, PYTHONPATH="")
            self.assertEqual(found, f"{self.checkout.resolve()}/clients/python/skep/__init__.py\n")
            said = self.succeeds([str(folder / "venv/bin/skep"), "--version"], folder, PYTHONPATH="", PATH=f"{folder}/venv/bin")
            self.assertEqual(said, f"skep-client {self.version}\n")

    def test_a_colleague_installs_from_the_gateway_and_uses_an_invitation_once(self) -> None:
        home, cluster = self.project("colleague"), self.cluster
        environ = {"HOME": str(home), "PATH": f"{os.path.dirname(sys.executable)}:/usr/bin:/bin", "PIP_TARGET": f"{home}/site", "PYTHONPATH": f"{home}/site"}

        def bob(*args: str, code: int = DONE, says: str = "", **options: bytes) -> str:
            done = run(list(args), timeout=INSTALL_SECONDS, cwd=home, env=environ, **options)
            self.assertEqual((done.returncode, says in (done.stdout + done.stderr).decode()), (code, True), done)
            return done.stdout.decode().strip()

        (sent,) = cluster.rows("invite", "bob")
        bob("sh", "-c", f'{sent["install"][:-65]}{"0" * 64}"', code=1, says="DO NOT MATCH THE HASHES")
        bob("sh", "-c", sent["install"])
        self.assertIn(b"--replace", cluster.skep("invite", "bob", check=False).stderr)
        python, program = [sys.executable, "-m", "skep"], [f"{cluster.programs}/skep"]
        for skep in python, program:
            invitation = sent["invitation"]
            bob(*skep, "login", invitation[:-3], code=USAGE, says="copy all of it")
            bob(*skep, "login", altered(invitation, 39), code=DENIED, says="does not have the CA")
            bob(*skep, "login", altered(invitation, 34), code=DENIED, says="was used")  # a longer login
            ca = bob(*skep, "login", "-", input=f"{invitation}\r\n".encode(), says="logged in as bob until").partition("\nfor curl: --cacert ")[2]
            bob(*skep, "login", invitation, code=DENIED, says="was used")
            bob(*skep, "call", "hello", "--data", "bob", says="hello, bob")
            self.assertGreater(*([row["until_ms"] for row in cluster.rows("token", "list") if row["token"] == "bob"] + [sent["until_ms"] + 86 * 86_400_000]))
            accept = ["curl", "-sS", "--cacert", ca, "-H", f"Authorization: Bearer {bob(*skep, 'token', 'print')}",
                      f"{sent['url']}/api/v1/actions/invitation.accept", "-d"]
            bob(*accept, f'{{"args": {{"secret": "{"1" * 64}", "seed": "{"2" * 64}", "for_ms": "9"}}}}', says="this request has no invitation")
            # With a hash of its own choice, a client could make its login another invitation.
            bob(*accept, f'{{"args": {{"secret": "{"1" * 64}", "hash": "{"2" * 64}", "for_ms": "9"}}}}', says="INVALID")
            (sent,) = cluster.rows("invite", "bob", "--replace")
            bob(*skep, "call", "hello", code=DENIED, says="ask for a new invitation")
        cluster.skep("token", "revoke", "bob")
        bob(*python, "login", sent["invitation"], code=DENIED, says="was revoked")
        bob(*program, "logout")
        bob(*python, "token", "print", code=DENIED, says="no token is saved")
        accepted = [row for row in cluster.rows("audit", "list", "--object", "bob", "--in", "default") if row["action"] == "invitation.accept"]
        self.assertEqual([row["who"] for row in accepted], ["user/token.bob"] * 2)

    def test_npm_installs_from_a_path_and_from_git_and_the_client_works(self) -> None:
        for name, source in (("path", str(self.checkout)), ("git", f"git+file://{self.checkout}")):
            folder = self.project(name)
            (folder / "package.json").write_text("{}")
            self.succeeds(["npm", "install", "--offline", "--no-audit", "--no-update-notifier", "--cache", str(folder / "cache"), source], folder)
            versions = 'import { version } from "skep"; console.log(version)'
            self.assertEqual(self.succeeds(["node", "--input-type=module", "-e", versions], folder).strip(), self.version)
        self.assertIn(f'"version": "{self.version}"', (folder / "node_modules/skep/package.json").read_text())
        self.assertTrue((folder / "node_modules/skep/clients/node/skep.d.mts").exists())
        self.assertEqual(self.succeeds(["node", "--input-type=module", "-e", NODE], folder), "Failed NotEnded true Canceled\nhello, x\n")
