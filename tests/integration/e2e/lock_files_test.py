"""Projects that uv, Poetry, PDM, npm, pnpm and Yarn have locked. The registries are the tests' own."""

import base64
import hashlib
import json
import os
import pathlib
import shutil
import unittest

from cluster import FAILED, USAGE, run
from projects import ProjectCase, QuietFiles, encodings, npm_archive, write_files, write_library, write_wheel

LOCKERS = "/var/cache/skep-lockers"
PROGRAMS = (f"{LOCKERS}/bin/uv", f"{LOCKERS}/bin/poetry", f"{LOCKERS}/bin/pdm",
            "/var/cache/skep-pnpm/node_modules/pnpm/bin/pnpm.cjs", "/var/cache/skep-yarn/node_modules/yarn/bin/yarn.js")
YARN_4 = "/var/cache/skep-cli-dist/node_modules/@yarnpkg/cli-dist/bin/yarn.js"

PROJECT = '[project]\nname = "app"\nversion = "1"\nrequires-python = ">=3.11,<4"\ndependencies = [NEEDS]\n'
PYPROJECTS = {
    "uv": PROJECT.replace("NEEDS", '"NAME", "own"') + """
[dependency-groups]
dev = ["unwanted"]
[tool.uv.sources]
own = {path = "libs/own", editable = true}
[[tool.uv.index]]
url = "INDEX"
default = true
""",
    "poetry": """
[tool.poetry]
package-mode = false
[tool.poetry.dependencies]
python = "^3.11"
"NAME" = "*"
own = {path = "libs/own", develop = true}
[tool.poetry.group.dev.dependencies]
unwanted = "*"
[[tool.poetry.source]]
name = "own"
url = "INDEX"
""",
    "pdm": PROJECT.replace("NEEDS", '"NAME", "own @ file:///${PROJECT_ROOT}/libs/own"') + """
[dependency-groups]
dev = ["unwanted"]
[[tool.pdm.source]]
name = "pypi"
url = "INDEX"
""",
}


class LockedCase(ProjectCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        home = pathlib.Path(cls.cluster.folder, "home")
        (home / "bin").mkdir(parents=True)
        for program in map(pathlib.Path, PROGRAMS):
            (home / "bin" / program.stem).symlink_to(program)
        cls.files = os.path.join(cls.cluster.folder, "files")
        for name in [name for name in cls.cluster.environ if name.lower().startswith(("npm_config_", "uv_", "yarn_")) or name.lower().endswith("_proxy")]:
            del cls.cluster.environ[name]
        cls.cluster.environ.update(PATH=f"{home}/bin:/usr/bin:{os.environ['PATH']}", HOME=str(home), PDM_CHECK_UPDATE="0", POETRY_KEYRING_ENABLED="false")
        (home / "tmp").mkdir()
        cls.cluster.environ["TMPDIR"] = str(home / "tmp")

    def tearDown(self):
        """uv, Poetry and Yarn never delete these files, whoever runs them."""
        super().tearDown()
        left = os.listdir(self.cluster.environ["TMPDIR"])
        self.assertEqual([name for name in left if not name.startswith(("uv-", "poetry-chef-", "v8-compile-cache-"))], [])

    def tool(self, folder, *words):
        done = run(words, cwd=folder, env=self.cluster.environ)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)


@unittest.skipUnless(os.path.exists(f"{LOCKERS}/complete"), "uv, Poetry and PDM are not installed")
class Python(LockedCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        cls.index = cls.serve(cls.files)
        for name in ("own", "unwanted", "added"):
            write_wheel(f"{cls.files}/{name}", name, "99.0")

    def locked_by(self, tool):
        name = f"of{tool}"
        write_wheel(f"{self.files}/{name}", name, "1.0")
        text = PYPROJECTS[tool].replace("NAME", name).replace("INDEX", self.index)
        folder = self.project(tool, "{python: pyproject.toml}", {"pyproject.toml": text}, f"import importlib.util, own, {name}")
        write_library(f"{folder}/libs/own", "own", "first")
        self.tool(folder, tool, "lock")
        shutil.rmtree(f"{folder}/.venv", ignore_errors=True)
        pathlib.Path(folder, ".pdm-python").unlink(missing_ok=True)
        write_wheel(f"{self.files}/{name}", name, "2.0")
        versions = f"[{name}.VERSION, output('{name}'), own.VERSION, importlib.util.find_spec('unwanted')]"
        files = sorted(os.listdir(folder))
        revision, _ = self.deploy(folder)
        self.assertEqual(self.value(tool, versions), ["1.0", "1.0", "first", None])
        self.assertEqual(sorted(os.listdir(folder)), files)
        self.assertFalse(self.cluster.folder.encode() in self.layer_bytes())
        self.assertEqual(self.deploy(folder)[0], revision)

        for description in encodings(folder, "pyproject.toml", f"{tool}.lock"):
            write_files(folder, {"libs/own/source.txt": f"VERSION = '{description}'\n"})
            self.deploy(folder, "--locked")
            self.assertEqual(self.value(tool, versions), ["1.0", "1.0", description, None])
        write_files(folder, {"pyproject.toml": text.replace(name, "added")})
        self.fails(FAILED, "deploy", folder, says=f"(?si)lock.*{tool} failed")

    def test_uv(self):
        self.locked_by("uv")

    def test_poetry(self):
        self.locked_by("poetry")

    def test_pdm(self):
        self.locked_by("pdm")

    def test_a_member_of_a_uv_workspace_gets_the_roots_lock_file(self):
        root = os.path.join(self.cluster.folder, "workspace")
        shutil.move(self.project("member", "{python: pyproject.toml}", {"pyproject.toml": PROJECT.replace("NEEDS", '"own"')}, "import own"), f"{root}/app")
        write_library(f"{root}/own", "own", "of the workspace")
        write_files(root, {"pyproject.toml": '[tool.uv.workspace]\nmembers = ["*"]\n[tool.uv.sources]\nown = {workspace = true}\n'})
        self.fails(USAGE, "deploy", f"{root}/app", says="own has a source in tool.uv")
        self.tool(root, "uv", "lock")
        self.deploy(f"{root}/app")
        self.assertEqual(self.value("member", "own.VERSION"), "of the workspace")

    def test_pylock(self):
        write_wheel(self.wheels, "standard", "1.0")
        text = PROJECT.replace("NEEDS", '"standard"')
        folder = self.project("pylock", "{python: pyproject.toml}", {"pyproject.toml": text}, "import standard")
        self.tool(folder, "uv", "pip", "compile", "pyproject.toml", "--no-index", "--find-links", self.wheels, "-o", "pylock.toml")
        write_wheel(self.wheels, "standard", "2.0")
        self.deploy(folder)
        self.assertEqual(self.value("pylock", "standard.VERSION"), "1.0")
        write_files(folder, {"pyproject.toml": text.replace('"standard"', '"standard>=2"')})
        self.fails(FAILED, "deploy", folder, says="pylock.toml does not satisfy pyproject.toml")

    def test_a_layer_of_a_lock_file_is_reused_without_its_tool(self):
        text = PROJECT.replace("NEEDS", '"added"') + f'[[tool.uv.index]]\nurl = "{self.index}"\ndefault = true\n'
        folder = self.project("reused", "{python: uv.lock}", {"pyproject.toml": text})
        self.tool(folder, "uv", "lock")
        revision, _ = self.deploy(folder)
        self.forget_layers()
        done = self.cluster.skep("deploy", folder, "-o", "json", env={**self.cluster.environ, "PATH": "/usr/bin:/bin"})
        self.assertEqual(json.loads(done.stdout)["revision"], revision)


class Registry(QuietFiles):
    def guess_type(self, path):
        return "application/octet-stream" if path.endswith(".tgz") else "application/json"


class Node(LockedCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        os.makedirs(cls.files)
        cls.url, cls.versions = cls.serve(cls.files, Registry), {}
        cls.cluster.environ.update(npm_config_registry=cls.url, YARN_REGISTRY=cls.url, npm_config_update_notifier="false", npm_config_audit="false")
        cls.publish("unwanted", "1.0.0")
        cls.publish("built", "1.0.0", scripts={"install": "echo module.exports=42 >index.js"})

    @classmethod
    def publish(cls, name, version, **manifest):
        data = npm_archive(name, version, **manifest)
        pathlib.Path(cls.files, f"{name}-{version}.tgz").write_bytes(data)
        dist = {"tarball": f"{cls.url}/{name}-{version}.tgz", "shasum": hashlib.sha1(data).hexdigest(),
                "integrity": "sha512-" + base64.b64encode(hashlib.sha512(data).digest()).decode()}
        cls.versions.setdefault(name, {})[version] = {"name": name, "version": version, "dist": dist, **manifest}
        write_files(cls.files, {name: json.dumps({"name": name, "dist-tags": {"latest": version}, "versions": cls.versions[name]})})

    def required(self, function, *names):
        words = ", ".join(f'require("{name}")' for name in names)
        return json.loads(self.value(function, f"output('node', '-p', 'JSON.stringify([{words}])')"))

    def test_only_functions_without_packages_get_node_modules(self):
        self.publish("mixed", "1.0.0")
        command = """command: [node, -p, 'require("mixed")']"""
        folder = os.path.join(self.cluster.folder, "mixed")
        write_files(folder, {"skep.yaml": f"functions:\n  locked: {{{command}, packages: {{npm: package.json}}}}\n  plain: {{{command}}}\n",
                             "package.json": '{"dependencies": {"mixed": "*"}}'})
        self.tool(folder, "npm", "install")
        write_files(folder, {"node_modules/mixed/index.js": "module.exports = 'local'"})
        self.cluster.skep("deploy", folder)
        self.assertEqual([self.cluster.call(name, "").strip() for name in ("locked", "plain")], [b"1.0.0", b"local"])

    def locked_by(self, tool, lock_name):
        name = f"of{tool}"
        self.publish(name, "1.0.0")
        root = {"private": True, "workspaces": ["{apps,packages}/**/*"], "devDependencies": {"unwanted": "*"},
                "dependencies": {"built": "*", "@app/member": "workspace:*" if tool == "pnpm" else "*"}}
        member = {"name": "@app/member", "version": "1.0.0", "dependencies": {name: "^1.0.0"}}
        files = {"package.json": json.dumps(root, indent=2), "packages/member/package.json": json.dumps(member),
                 "packages/member/index.js": f"module.exports = require('{name}')"}
        files.update({"pnpm-workspace.yaml": "packages: ['packages/*']\n"} if tool == "pnpm" else {})
        folder = self.project(tool, "{npm: package.json}", files)
        self.tool(folder, tool, "install", "--ignore-scripts")
        self.publish(name, "1.1.0")
        for stale in ("node_modules", "packages/member/node_modules"):
            if os.path.islink(f"{folder}/{stale}/{name}"):
                os.unlink(f"{folder}/{stale}/{name}")
            write_files(folder, {f"{stale}/{name}/index.js": "module.exports = 'stale'"})
        for _ in ("built", "cached"):
            self.assertIn("the install scripts of built did not run", self.deploy(folder, "--locked")[1])
        self.assertEqual(self.required(tool, "@app/member"), ["1.0.0"])
        self.assertEqual(self.value(tool, "os.path.exists('/node_modules/unwanted')"), False)

        manifest = pathlib.Path(folder, "skep.yaml")
        manifest.write_text(manifest.read_text().replace("npm: package.json", "npm: package.json, scripts: [built]"))
        revision, said = self.deploy(folder)
        self.assertNotIn("did not run", said)
        self.assertFalse(self.cluster.folder.encode() in self.layer_bytes())
        for description in encodings(folder, "package.json", lock_name):
            self.deploy(folder, "--rebuild")
            self.assertEqual(self.required(tool, "built", name), [42, "1.0.0"], description)
        self.assertEqual(self.deploy(folder, "--rebuild")[0], revision)

        write_files(folder, {"packages/member/skep.yaml": "name: member\ncommand: [node]\npackages: {npm: package.json}\n"})
        self.fails(USAGE, "deploy", f"{folder}/packages/member", says=f"{lock_name} locks this workspace's packages")
        write_files(folder, {"package.json": json.dumps({**root, "dependencies": {name: "^1.1.0"}})})
        self.fails(FAILED, "deploy", folder, "--locked", says=f"{tool} failed")

    def test_npm(self):
        self.locked_by("npm", "package-lock.json")

    def test_pnpm(self):
        self.locked_by("pnpm", "pnpm-lock.yaml")

    def test_yarn(self):
        self.locked_by("yarn", "yarn.lock")

    def test_yarn_since_version_2(self):
        self.publish("ofberry", "1.0.0")
        settings = f"yarnPath: .yarn/releases/yarn.cjs\nnpmRegistryServer: {self.url}\nunsafeHttpWhitelist: [127.0.0.1]\nnpmMinimalAgeGate: 0\n"
        folder = self.project("berry", "{npm: package.json}", {"package.json": '{"dependencies": {"ofberry": "^1.0.0"}}', ".yarnrc.yml": settings})
        write_files(folder, {".yarn/releases/yarn.cjs": pathlib.Path(YARN_4).read_text(encoding="utf-8")})
        self.cluster.environ.pop("YARN_REGISTRY")
        self.addCleanup(self.cluster.environ.update, YARN_REGISTRY=self.url)
        self.tool(folder, "yarn", "install", "--mode=update-lockfile", "--no-immutable")
        self.publish("ofberry", "1.1.0")
        self.deploy(folder)
        self.assertEqual(self.required("berry", "ofberry"), ["1.0.0"])
        write_files(folder, {"package.json": '{"dependencies": {"ofberry": "^1.1.0"}}'})
        self.fails(FAILED, "deploy", folder, says="yarn.lock is out of date")

    def test_the_lock_file_of_npm_serves_if_the_named_tool_is_missing(self):
        folder = self.project("both", "{npm: package.json}", {"package.json": '{"packageManager": "pnpm@9.15.4"}', "pnpm-lock.yaml": ""})
        self.tool(folder, "npm", "install")
        self.assertIn("package-lock.json is installed instead of pnpm-lock.yaml", self.deploy(folder, "--locked", "--build-env=PATH=/usr/bin")[1])

    def test_a_lock_file_without_its_tool_is_refused(self):
        folder = self.project("bun", "{npm: package.json}", {"package.json": "{}", "bun.lockb": "\0\1\0\0"})
        self.fails(USAGE, "deploy", folder, says="cannot install bun.lockb; run `bun install --production`")
