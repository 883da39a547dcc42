"""The library for applications in one Python file, without a cluster: the manifests that it writes, its options and its refusals."""

import asyncio
import atexit
import contextlib
import importlib
import io
import json
import os
import pathlib
import shutil
import socket
import subprocess
import sys
import tempfile
import textwrap
import unittest
from unittest import mock

import mock_api
import skep
from skep._cli import archive, entry_options
from skep.app import cluster, deploy_tool, handlers, instance, library_files, local_files, manifest, output, place, siblings, values
from skep.app import python_steps, sandbox, session

HERE = pathlib.Path(__file__).resolve().parent


class Case(unittest.TestCase):
    COMPILES_LIBRARY = False  # It takes a second in each test.

    def setUp(self):
        stack = contextlib.ExitStack()
        self.addCleanup(stack.close)
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory())).resolve()
        self.offers = {"writable_root": True, "gvisor": False, "python": "3.11", "gateway": "", "architecture": "x86-64"}
        for patch in (mock.patch.object(cluster, "offers", mock.Mock(return_value=self.offers)), mock.patch.object(place, "_noted", set()),
                      mock.patch.dict(os.environ, SKEP_NAMESPACE="lab", XDG_CACHE_HOME=str(self.folder / "cache"), SKEP_PROGRAM=""),
                      mock.patch.object(sys, "path", [str(self.folder), *sys.path]), mock.patch.object(sys, "dont_write_bytecode", True)):
            stack.enter_context(patch)
        if not self.COMPILES_LIBRARY:
            stack.enter_context(mock.patch.object(library_files, "_interpreter", lambda _: None))
        self.notes = stack.enter_context(contextlib.redirect_stderr(io.StringIO()))
        stack.callback(os.chdir, os.getcwd())
        stack.callback(sys.modules.pop, "program", None)
        stack.callback(cluster.namespace.cache_clear)
        os.chdir(self.folder)

    def write(self, files):
        for name, text in files.items():
            (self.folder / name).parent.mkdir(parents=True, exist_ok=True)
            (self.folder / name).write_text(text)

    def load(self, text):
        """The text begins in line 2."""
        self.write({"program.py": 'import skep; from skep import Image; app = skep.App("My App")\n' + textwrap.dedent(text).lstrip("\n")})
        sys.modules.pop("program", None)
        importlib.invalidate_caches()
        return importlib.import_module("program")

    def functions(self, text):
        app, self.stage = self.load(text).app, pathlib.Path(tempfile.mkdtemp(dir=self.folder, suffix=local_files.LOCKS_SUFFIX))
        self.plan = manifest.Plan(app.name, self.stage)
        app._names = self.plan.names
        self.plan.add(app)
        return deploy_tool.manifest_of(self.plan.functions)["functions"]

    def keys(self, options, before=""):
        return self.functions(f"{before}@app.function({options})\ndef f(): pass\n")["my-app-f"]

    def files(self, folder):
        return {path.relative_to(self.stage / folder).as_posix(): path.read_text("latin-1") for path in (self.stage / folder).rglob("*") if path.is_file()}


class Images(Case):
    def test_a_private_index_is_not_merged_with_the_public_one(self):
        keys = self.keys('image=Image.debian_slim("3.11").pip_install("own", index_url="https://index.example.com").pip_install("six")')
        installs = [step["run"] for step in keys["build"]["steps"] if "requirements.txt" in step.get("run", "")]
        self.assertEqual([("index.example.com" in run, " own " in run) for run in installs], [(True, True), (False, False)])

    def test_a_requirement_continues_behind_any_line_end(self) -> None:
        path = pathlib.Path(self.folder, "wanted.txt")
        for end in "\n", "\r\n", "\r":
            path.write_bytes(f"# first{end}six\\{end}==1.0{end}".encode())
            self.assertEqual(python_steps._file_lines(mock.Mock(), str(path)), ["six ==1.0"])

    def test_a_function_without_an_image_needs_no_build(self):
        self.assertFalse(self.keys("").keys() & {"image", "build", "code"})
        self.assertIn("image", self.keys("", 'OUTPUT = "/results"\n'))
        self.assertEqual(self.keys("", 'app.image = Image.debian_slim("3.13")\n')["image"], "skep:trixie")

    def test_python_packages_are_one_layer_on_any_cluster(self):
        for self.offers["writable_root"] in (True, False):
            keys = self.keys('image=Image.debian_slim("3.11").pip_install("a==1", "b").env({"K": "v"}).uv_pip_install("A==2")')
            self.assertEqual((self.stage / keys["packages"]["python"]).read_text(), "A==2\nb\n")
            self.assertEqual((keys["env"]["K"], keys.get("image")), ("v", "skep:bookworm" if self.offers["writable_root"] else None))
            self.assertEqual("build" in keys, self.offers["writable_root"])

    def test_a_stated_python_version_is_not_replaced_by_another(self) -> None:
        with mock.patch.dict(os.environ, SKEP_PROGRAM="skep"), mock.patch("shutil.which", return_value=None):
            for self.offers["writable_root"] in (True, False):
                with self.assertRaisesRegex(skep.Invalid, "program.py:2: Python 3.12 needs micromamba"):
                    self.keys('image=Image.debian_slim("3.12")')

    def test_git_gets_the_logins_of_a_step_through_variables(self) -> None:
        logins = {"a": "ann:p%40ss", "b": "bob:${TOKEN}", "c": "${TOKEN}"}
        wanted = [f"{name} @ git+https://{login}@git.test/{name}.git@main" for name, login in logins.items()]
        step = self.keys(f'image=Image.from_registry("a").run_commands("true").pip_install({wanted})')["build"]["steps"][-1]
        self.assertNotRegex(step["run"], r"p%40ss|git\+https://[^/]*@")
        environ = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1", "GIT_TERMINAL_PROMPT": "0", "TOKEN": "made-up", **step["env"]}
        for name, answer in ("a", "ann\npassword=p@ss"), ("b", "bob\npassword=made-up"), ("c", "made-up\npassword="):
            done = subprocess.run(["sh", "-c", step["run"].splitlines()[0] + "; git credential fill"], input=f"url=https://git.test/{name}.git\n",
                                  env=environ, capture_output=True, text=True)
            self.assertIn(f"username={answer}\n", done.stdout, done.stderr)

    def test_conda_packages_come_with_their_python(self):
        keys = self.keys('image=Image.micromamba("3.12").micromamba_install("samtools", channels=["bioconda"])')
        self.assertEqual(json.loads((self.stage / keys["packages"]["conda"]).read_text()),
                         {"channels": ["bioconda", "conda-forge"], "dependencies": ["python=3.12", "pip", "samtools"]})

    def test_other_steps_run_in_order_and_need_a_writable_root(self):
        options = 'image=Image.from_registry("ubuntu:24.04").apt_install("curl").pip_install("numpy").run_commands("echo last")'
        keys = self.keys(options)
        self.assertEqual((keys["image"], keys["root"], keys.get("packages")), ("docker://ubuntu:24.04", "writable", None))
        self.assertRegex(json.dumps(keys["build"]["steps"]), "curl.*numpy.*echo last")
        self.offers["writable_root"] = False
        with self.assertRaisesRegex(skep.Invalid, "program.py:2: this step needs a node with a writable root"):
            self.keys(options)

    def test_a_platform_must_be_the_clusters(self):
        self.write({"Dockerfile": "FROM a\n"})
        for self.offers["architecture"], own, other in ("x86-64", "amd64", "arm64"), ("arm64", "arm64", "amd64"):
            for base in 'from_registry("a", ', 'from_dockerfile("Dockerfile", ', "debian_slim(", "micromamba(":
                self.assertIn("image", self.keys(f'image=Image.{base}platform="linux/{own}")'))
                with self.assertRaisesRegex(skep.Invalid, f"program.py:2: .*platform='linux/{other}' on a linux/{own} cluster"):
                    self.keys(f'image=Image.{base}platform="linux/{other}")')

    def test_a_step_keeps_a_volume_read_only(self):
        volumes = '{"/in": skep.Volume.from_name("data").read_only(), "/out": skep.Volume.from_name("data")}'
        keys = self.keys(f'image=Image.debian_slim("3.11").run_commands("true", volumes={volumes})')
        self.assertEqual(keys["build"]["steps"][-1]["volumes"], {"/in": {"shared": "data", "write": "no"}, "/out": "data"})
        self.assertEqual([volume.name for volume in self.plan.volumes], ["data", "data"])

    def test_the_values_of_a_secret_are_neither_in_the_manifest_nor_in_the_code(self):
        value = os.environ["KEY"] = os.urandom(8).hex()
        found = self.functions("""
            secrets = [skep.Secret.from_local_environ(["KEY"])]
            @app.function(secrets=secrets, image=Image.debian_slim("3.11").run_commands("true", secrets=secrets))
            def f(): pass
            @app.function()
            def g(): pass
        """)
        self.assertEqual(json.loads(self.plan.secrets[found["my-app-f"]["secrets"][0]["name"]]), {"KEY": value})
        self.assertNotIn("secrets", found["my-app-g"])
        self.assertNotIn(value, json.dumps([found, self.files(".")]))

    def test_run_function_repeats_only_when_what_it_uses_changes(self):
        def steps(default=1, attribute=1, field=1, unused=1):
            return self.keys('image=Image.debian_slim("3.11").run_function(fetch)', textwrap.dedent(f"""
                import dataclasses
                DEFAULT, UNUSED = {default}, {unused}
                @dataclasses.dataclass
                class Settings:
                    field: int
                    attribute = {attribute}
                settings = Settings({field})
                def fetch(model=DEFAULT): print(settings)
            """))["build"]["steps"]

        first = steps()
        self.assertEqual(steps(unused=2), first)
        for name in ("default", "attribute", "field"):
            self.assertNotEqual(steps(**{name: 2}), first, name)


class ImagePlans(Case):
    BASE = 'Image.debian_slim("3.11")'

    def image(self, steps, more=""):
        return self.keys(f"image={self.BASE}{steps}, {more}")

    def explained(self):
        self.plan.explain()
        return self.notes.getvalue()

    def steps_with(self, keys, text):
        return [step for step in keys.get("build", {}).get("steps", ()) if text in json.dumps(step)]

    def test_no_comment_docstring_or_route_changes_the_root(self):
        for text in ("# its /cart page; pip install x", '"""See /cart."""', 'def g():\n    "Serves /cart."', "x = lambda a, b: a /b",
                     'def g(web):\n    @web.get("/cart")\n    def h(): pass', 'g = lambda web: web.add_api_route(path="/cart")',
                     'g = lambda url: (url + "/cart", f"{url}/cart")', 'g = lambda path: path in ("/cart", "/pay") or path.startswith("/api")',
                     'g = lambda: APIRouter(prefix="/v1", docs_url="/docs")', 'PAGE = \'<a href="/cart">x</a>\'', 'OUT = "/tmp/out"',
                     'KEYS = {"web": {"metrics": "/metrics", "ready": "/health"}}', 'g = lambda: FastAPI(root_path="/api")', "g = lambda x: x" + " + x" * 1100):
            self.assertNotIn("image", self.keys("", text + "\n"), text)

    def test_no_other_form_of_a_route_or_its_description_changes_the_root(self):
        for code in ('web.get("/a", summary="Like /cart", description="See /cart")', 'web.get("/v%d/cart" % 1)', 'web.get("/v{}/cart".format(1))',
                     'web.get("/new" if web else "/old")', 'router.add_route("GET", "/cart", g)', 'client.stream("POST", "/v1/chat")', 'ui.page("/cart")',
                     'routes.view("/cart")', 'mount_gradio_app(web, demo, path="/ui")', 'mount_gradio_app(web, demo, "/ui")', 'urljoin(base, "/cart")',
                     'Flask("a", static_url_path="/static")', 'OAuth2PasswordBearer("/token")', 'None\n__doc__ = "Serves /cart"'):
            self.assertNotIn("image", self.keys("", f"g = lambda: {code}\n"), code)
        for code in ('router.add_static("/static", "/assets")', 'open("/data/%d" % 1)', 'open("/data" if g else "x")', 'web.get("/a", help=open("/data"))'):
            self.assertIn("image", self.keys("", f"g = lambda: {code}\n"), code)

    def test_the_line_that_needs_a_writable_root_is_named(self):
        for text, found in (('OUT = "/results"', "/results"), ('g = lambda n: f"cp {n} /data/{n}"', "/data/"), ('OUT = b"/raw"', "/raw"),
                            ('OUT = {}.get("OUT", "/default")', "/default"), ('RUN = ["pip", "install", "six"]', "pip install"),
                            ('g = lambda web: web.mount("/static", open("/assets"))', "/assets"), ('RUN = "apt-get " + "update"', "apt-get"),
                            ('g = lambda names: ["apt-get", "install"] + names', "apt-get"), ('g = lambda: Dataset(root_path="/data")', "/data")):
            self.assertEqual(self.keys("", f"# /first\n{text}\n")["image"][:5], "skep:", text)
            self.assertRegex(self.explained(), f"program.py:3: f runs on skep:.*, because this line names {found}\n$")

    def test_a_dict_is_mounted_if_code_has_it(self):
        self.write({"site-packages/stores.py": "import skep; JOBS = skep.Dict.from_name('jobs')"})
        sys.path.append(str(self.folder / "site-packages"))
        self.addCleanup(sys.modules.pop, "stores", None)
        for text, is_mounted in (("from skep import Dict as Store", True), ("def g():\n    from skep import Dict as Store", True),
                                 ("import skep as s\ndef g(): s.Dict.from_name('a')", True), ("def g(jobs: 'skep.Dict'): pass", True),
                                 ("from stores import JOBS", True), ("# skep.Dict\nHELP = 'use skep.Dict'", False), ("from typing import Dict", False)):
            self.assertEqual("volumes" in self.keys("", text + "\n"), is_mounted, text)

    def test_lock_files_keep_the_names_of_earlier_releases(self):
        self.assertEqual(self.image('.pip_install("six").env({"A": "b"})')["packages"], {"python": "pip-394f2de40b6a.txt"})

    def test_debian_packages_precede_layers_of_wheels(self):
        keys = self.image('.env({"A": "b"}).apt_install("jq").pip_install("six")')
        self.assertEqual((self.stage / keys["packages"]["python"]).read_text(), "six\n--no-build\n")
        self.assertEqual([step.get("before_packages") for step in self.steps_with(keys, '"run"')], ["yes"] * 4)
        self.assertRegex(json.dumps(keys["build"]["steps"]), '"A": "b".*jq')
        self.assertIn("program.py:2: the Python packages become shared layers", self.explained())

    def test_steps_replace_layers_that_have_failed(self):
        layered = self.image('.apt_install("libpq-dev").pip_install("psycopg2")')
        self.assertTrue(self.plan.give_up_layers())
        second = manifest.Plan("My App", self.stage)
        second.failed_layers = self.plan.failed_layers
        second.add(sys.modules["program"].app)
        keys = deploy_tool.manifest_of(second.functions)["functions"]["my-app-f"]
        self.assertEqual(keys["build"]["steps"][:-2], layered["build"]["steps"])
        self.assertFalse("packages" in keys or second.give_up_layers())

        self.write({f"program.skep-locks/{keys['build']['steps'][-1]['lock']}": ""})
        self.assertEqual(self.image('.apt_install("libpq-dev").pip_install("psycopg2")')["build"], keys["build"])

    def test_layers_with_a_lock_file_have_not_failed(self):
        keys = self.image('.apt_install("jq").pip_install("six")')
        (self.stage / keys["packages"]["python"]).with_suffix(".lock").touch()
        self.assertFalse(self.plan.give_up_layers())

    def test_only_the_image_at_which_the_deploy_has_stopped_gives_up_its_layers(self):
        def moved(callee, only=None):
            self.functions(f"""
                @app.function(image={self.BASE}.apt_install("jq").pip_install("a"))
                def caller(): callee.remote()
                @app.function(image={self.BASE}{callee})
                def callee(): pass
                """)
            self.plan.give_up_layers(only)
            return [reason.at for reason in self.plan.failed_layers.values()]

        self.assertEqual(moved('.apt_install("jq").pip_install("b")'), ["program.py:4"])
        self.assertEqual(moved('.pip_install("b")'), [])
        self.assertEqual(moved('.pip_install("b").run_commands("true")'), [])
        self.assertEqual(moved('.run_commands("true")'), ["program.py:2"])
        self.assertEqual(moved('.pip_install("b")', "my-app-caller"), ["program.py:2"])

    def test_the_lock_file_of_another_image_keeps_the_layers(self):
        (step,) = self.steps_with(self.image('.pip_install("a").run_commands("true")'), '"lock"')
        self.write({f"program.skep-locks/{step['lock']}": ""})
        for steps in ('.pip_install("a").pip_install("b")', '.apt_install("jq").pip_install("a")'):
            self.assertIn("packages", self.image(steps), steps)

    def test_other_settings_of_the_installer_get_another_lock_file(self):
        names = [self.steps_with(self.image(steps + '.run_commands("true")'), '"lock"')[0]["lock"]
                 for steps in ('.pip_install("a")', '.env({"A": "b"}).pip_install("a")', '.env({"UV_TORCH_BACKEND": "cpu"}).pip_install("a")',
                               '.pip_install("a", env={"UV_TORCH_BACKEND": "cu128"})')]
        self.assertEqual([names.index(name) for name in names], [0, 0, 2, 3])

    def test_earlier_steps_can_name_a_mirror(self):
        for steps in ('.env({"PIP_INDEX_URL": "mirror"})', '.apt_install("jq").add_local_file("program.py", "/etc/mirror/pip.conf", copy=True)'):
            texts = [json.dumps(step) for step in self.image(steps + '.pip_install("a")')["build"]["steps"]]
            needs_index = [text for text in texts if "pip install" in text and "|| echo" not in text]
            self.assertRegex(" ".join(texts[:texts.index(needs_index[0])]), "mirror")
            self.assertIn("uv==", needs_index[0])

    def test_a_package_without_a_version_or_with_a_masked_name_gets_no_pin(self):
        (step,) = self.steps_with(self.image('.pip_install("a").run_commands("true")'), '"lock"')
        changes = [{"name": "from-git", "action": "installed"}, {"name": "six", "version": "1", "action": "installed"}]
        self.write({"report.json": json.dumps({"changes": changes})})
        resolve, write = step["resolve"].splitlines()[-1], step["run"].splitlines()[0]
        script = f'set -- "***-tools==2\n$({resolve})"\n{write}'.replace("/tmp/", "")
        subprocess.run(["sh", "-ec", script], check=True, timeout=60)
        self.assertEqual((self.folder / "pins.txt").read_text(), "six==1")

    def test_each_step_that_installs_has_a_lock_file_of_its_inputs(self):
        def locks(first="a", second="b", last="true"):
            keys = self.image(f'.pip_install("{first}").run_commands("true").pip_install("{second}").run_commands("{last}")')
            self.plan.require_locks()
            return [step["lock"] for step in self.steps_with(keys, '"lock"')]

        one, two = locks()
        self.assertEqual(locks(last="false"), [one, two])
        self.assertEqual([name in (one, two) for name in locks(second="c") + locks(first="c")], [True, False, False, False])
        self.assertIn("program.py:2: build steps install the Python packages into the image, because this line runs commands", self.explained())

    def test_packages_without_a_lock_say_why_and_fail_locked(self):
        self.write({"pyproject.toml": ""})
        for steps, why in (('.pip_install("-e", "/src")', "a path in the image"), ('.pip_install("a", force_build=True)', "force_build="),
                           ('.apt_install("git").pip_install("git+https://example.com/a")', "without a commit"), (".uv_sync()", "uv.lock")):
            self.assertEqual(self.steps_with(self.image(steps), '"lock"'), [])
            self.assertRegex(self.explained(), f"program.py:2: these packages are not locked, because .*{why}")
            self.assertRaisesRegex(skep.Invalid, f"program.py:2: --locked: .*{why}", self.plan.require_locks)

    def test_an_option_among_the_packages_reaches_the_installer(self):
        for flag in ("-U", "--upgrade", "--force-reinstall", "--no-cache-dir"):
            (step,) = self.steps_with(self.image(f'.pip_install("{flag}", "six")'), '"lock"')
            self.assertIn(f" {flag} -r /tmp/requirements.txt", step["run"])
            self.assertIn(f"because this line has the option {flag}", self.explained())
        keys = self.image('.pip_install("--only-binary", ":all:", "six")')
        self.assertEqual((self.stage / keys["packages"]["python"]).read_text(), "--only-binary :all:\nsix\n")

    def test_a_function_that_runs_pip_and_a_sandbox_can_replace_packages(self):
        for body, has_layers in (('os.system("pip install six==1")', False), ('run([python, "-m", "pip", "install", name])', False), ("run(UPGRADE)", False),
                                 ('print("Please pip install six")', True), ("pass  # pip install six", True)):
            found = self.functions(f'UPGRADE = "uv pip install six"\n@app.function(image={self.BASE}.pip_install("six"))\ndef f():\n    {body}\n')
            self.assertEqual("packages" in found["my-app-f"], has_layers, body)
        image = skep.Image.debian_slim("3.11").pip_install("six")
        for self.plan.keeps_layers in (False, True):
            keys = self.plan.sandbox_keys(image, None, None, None, None, None, None, False)
            self.assertEqual(("packages" in keys, self.plan.can_keep_layers()), (self.plan.keeps_layers, not self.plan.keeps_layers))

    def test_a_gpu_brings_a_compiler_and_a_command_brings_uv(self):
        for steps, more, wanted in (('.pip_install("six")', "", []), ('.pip_install("six")', 'gpu="any"', ["build-essential"]),
                                    ('.run_commands("true")', "", ["/opt/uv/bin"]), ('.run_commands("make")', "", ["build-essential", "/opt/uv/bin"])):
            keys = self.image(steps, more)
            self.assertEqual([tool for tool in ("build-essential", "/opt/uv/bin") if self.steps_with(keys, tool)], wanted, (steps, more))

    def test_a_path_of_python_below_usr_local_gets_links_and_keeps_the_lock_file(self):
        packages = "/usr/local/lib/python3.11/site-packages"
        plain = self.image('.pip_install("six")')
        self.assertEqual(self.steps_with(plain, packages), [])
        layered = self.keys(f'image={self.BASE}.pip_install("six")', before=f"SIX = '{packages}/six.py'\n")
        self.assertEqual((layered["packages"], len(self.steps_with(layered, "ln -s /opt/packages/"))), (plain["packages"], 1))
        self.assertIn("program.py:2: the image gets links", self.explained())
        patched = self.image(f'.pip_install("six").run_commands("sed -i s/a/b/ {packages}/six.py")')
        self.assertEqual(["ln -s dist-packages" in step["run"] for step in self.steps_with(patched, packages)], [True, False])
        self.assertNotIn("packages", self.image(f'.pip_install("six").add_local_file("program.py", "{packages}/six.py")'))
        self.assertEqual(self.steps_with(self.image('.run_commands("ln -s /usr/bin/python3 /usr/local/bin/python")'), packages), [])

    def test_the_links_leave_a_programs_own_link_and_other_programs_alone(self):
        for commands, links in ((["ln -s $(which python3) /usr/local/bin/python"], 0), (["ln -sv /usr/bin/pip '/usr/local/bin/pip3'"], 0),
                                (["/usr/local/bin/piper --help"], 0), (["ln -s /usr/local/bin/python /bin/py"], 1),
                                (["ln -s a b", "env /usr/local/bin/python"], 1), (["ln -sf /usr/bin/python3 /usr/local/bin/python"], 1)):
            self.assertEqual(len(self.steps_with(self.image(f".run_commands({commands})"), "ln -s dist-packages")), links, commands)


class Bytecode(Case):
    COMPILES_LIBRARY = True

    def bytecode(self):
        return {path.relative_to(self.stage): path.read_bytes() for path in self.stage.rglob("*.pyc")}

    def test_it_is_the_same_in_each_deploy_and_only_for_the_instances_python(self):
        self.offers["python"] = library_files.OWN_PYTHON
        self.keys("")
        first = self.bytecode()
        self.assertEqual(len(first), len(list((self.stage / "_skep_library").rglob("*.py"))))
        shutil.rmtree(self.folder / "cache")
        self.keys("")
        self.assertEqual(self.bytecode(), first)
        self.offers["python"] = "3.99"
        self.keys("")
        self.assertEqual(self.bytecode(), {})

    def test_the_start_program_loads_it_and_otherwise_the_sources(self):
        for pythons, expected in (([library_files.OWN_PYTHON], "KeyError: 'files'"), ([], "ZeroDivisionError")):
            stage = pathlib.Path(tempfile.mkdtemp(dir=self.folder))
            library_files.put(stage, pythons)
            (stage / "_skep_library/skep/app/instance.py").write_text("1 / 0")
            done = subprocess.run([sys.executable, "-IB", stage / library_files.START], capture_output=True, text=True, timeout=60, check=False)
            self.assertIn(expected, done.stderr)


class LocalFiles(Case):
    def test_a_directory_with_a_rule_that_cannot_work_is_not_sent(self) -> None:
        self.write({"skep.yaml": "name: f\ncommand: [cat]\n", "lib/keys": ""})
        for rules, says in ((b"ok\nkeys\\server.pem", "lib/.skepignore:2: the rule has a backslash"), (b"./keys", "starts with ./"),
                            (b"  keys", "starts with a blank"), (b"keys\t", "ends with a tab"), (b"*.pem # keys", "has a #"),
                            (b"caf\xe9", "is not UTF-8"), (b"keys\xc2\xa0", "no-break space"), (b'"my keys"', "is in quotes")):
            (self.folder / "lib/.skepignore").write_bytes(rules)
            self.assertRaisesRegex(skep.Invalid, says, archive.Archive, str(self.folder), True)
        (self.folder / "lib/.skepignore").write_bytes(b"# caf\xe9\n  # note\n\\#a\ntake \\#2\nmy\\ keys\n*.py[cod]\ncaf\xc3\xa9  \r\n")
        archive.Archive(str(self.folder), True)
        self.write({".skepignore.txt": "keys\n"})
        self.assertRaisesRegex(skep.Invalid, "rename it to .skepignore", archive.Archive, str(self.folder), True)

    def test_patterns_are_those_of_dockerignore(self):
        self.write(dict.fromkeys(("a.py", "a.env", "d/b.py", "d/b.env", ".git/config"), ""))
        for ignore, kept in (([], "a.env a.py d/b.env d/b.py"), (["*.env"], "a.py d/b.env d/b.py"), (["**/*.env"], "a.py d/b.py"), (["**.env"], "a.py d/b.py"),
                             (["d", "!d/b.py"], "a.env a.py d/b.py"), (~skep.FilePatternMatcher("**/*.py"), "a.py d/b.py")):
            self.assertEqual(list(local_files.walk(str(self.folder), ignore)), kept.split(), ignore)

    def test_credentials_are_those_of_the_skep_program(self) -> None:
        table = pathlib.Path(__file__).resolve().parents[2] / "unit/config/credential_files.txt"
        for number, row in enumerate(table.read_text().splitlines()):
            verdict, path, text = (row + " ").split(" ", 2)
            self.write({f"{number}/{path}": text})
            with mock.patch.object(place, "note") as note:
                found = list(local_files.walk(str(self.folder / str(number)), ()))
            self.assertEqual((found, note.called), ([path], False) if verdict == "sent" else ([], True), row)

    def test_a_directory_gives_only_the_credentials_that_the_program_names(self) -> None:
        self.write({"data/.env": "A=1", "data/named.env": "B=1", "data/x": "", "[a].env": "C=1", "plain": "D=1"})
        (self.folder / "data/settings").symlink_to(".env")
        image = ('Image.debian_slim().add_local_dir("data", "/root/data", ignore=["!named.env", "!*"])'
                 '.add_local_file("[a].env", "/root/").add_local_file("plain", "/root/.netrc")')
        with mock.patch.object(place, "note") as note:
            self.functions(f"@app.function(image={image})\ndef f(): pass\n")
        self.assertRegex(str(note.call_args_list), '.env, settings may hold credentials, and are left out; .* add "!.env" to ignore=')
        (self.stage / "skep.yaml").write_text("name: f\n")
        sent = archive.Archive(str(self.stage), True)
        self.assertEqual(sent.credentials, [])
        self.assertEqual([text for text in (b"A=1", b"B=1", b"C=1", b"D=1") if b"\0" + text + b"\0" in sent.data], [b"B=1", b"C=1", b"D=1"])

    def test_a_chosen_credential_is_sent_whatever_its_directory_is_called(self) -> None:
        self.write({"plain": "A=1", "skep.yaml": "name: f\n"})
        files = dict.fromkeys(("a #1/b #2.env", "a\\b/.env", "a\xa0\u200bb/.env", " a/.env", "'a/b.env"), str(self.folder / "plain"))
        local_files.put(files, self.folder)
        local_files.restore_names(files, self.folder)
        self.assertEqual(archive.Archive(str(self.folder), True).credentials, [])

    def test_a_large_file_is_a_link_unless_it_is_a_database_that_fits(self):
        size = 9 << 20
        self.write({"shipped/small": "x", "shipped/weights": "x" * size, "shipped/index": "SQLite format 3\0".ljust(size),
                    "shipped/table": "checksumDUCK".ljust(size)})
        for free, links in ((3 * size, ["weights"]), (3 * size - 1, ["index", "table", "weights"])):
            with mock.patch.object(os, "statvfs", return_value=mock.Mock(f_bavail=free, f_blocks=4 * size, f_frsize=1)):
                instance._place_files(str(self.folder / "shipped"), "placed", set())
            self.assertEqual(sorted(path.name for path in (self.folder / "placed").iterdir() if path.is_symlink()), links)
            self.assertEqual(os.path.getsize("placed/index"), size)

    def test_each_dockerfile_gets_what_it_copies_from_its_own_context(self):
        self.write({"Dockerfile": "FROM alpine\nRUN apk \\\n  add curl git\nCOPY src /src\n", "Dockerfile.dockerignore": "**/*.key",
                    "a/src/x": "a", "a/src/x.key": "", "a/other": "", "b/src/x": "b"})
        found = self.functions("".join(f'@app.function(image=Image.from_dockerfile("Dockerfile", context_dir="{name}"))\ndef {name}(): pass\n' for name in "ab"))
        for name in "ab":
            text = (self.stage / found[f"my-app-{name}"]["image"]).read_text()
            self.assertIn("RUN apk \\\n  add curl git\n", text)
            self.assertEqual(self.files(json.loads(text.partition("COPY")[2])[0] + "/.."), {"src/x": name})

    def test_a_dockerfile_gets_the_paths_of_its_arguments_and_exceptions(self):
        self.write({"Dockerfile": "ARG APP=a\nFROM alpine\nARG APP\nCOPY .git ${APP} lib/$HOME/x /to/\nRUN --mount=source=m,target=/m true\n",
                    ".dockerignore": "!.git\n!b", "a/x": "", "b/x": "", "b/__pycache__/x": "", "lib/root/x": "", ".git/HEAD": "", "m/x": "", "other": ""})
        found = self.functions('@app.function(image=Image.from_dockerfile("Dockerfile", build_args={"APP": "b"}))\ndef f(): pass\n')
        text = (self.stage / found["my-app-f"]["image"]).read_text()
        context = json.loads(text.partition("COPY")[2].splitlines()[0])[0] + "/.."
        self.assertEqual(self.files(context), {".skepignore": "!.git\n", ".git/HEAD": "", "b/x": "", "lib/root/x": "", "m/x": ""})

    def test_an_installed_module_comes_without_its_neighbors(self):
        for folder, expected in (("project", {"own.py", "neighbor.py"}), ("site-packages", set())):
            self.write({f"{folder}/own.py": "import neighbor", f"{folder}/neighbor.py": ""})
            with mock.patch.dict(sys.modules), mock.patch.object(sys, "path", [str(self.folder / folder)]):
                importlib.import_module("own")
                self.assertEqual(set(local_files.of_siblings("own")), expected)


class Declarations(Case):
    def test_keywords_become_keys(self):
        keys = self.keys('cpu=(0.5, 2), memory=512, gpu="H100:2", timeout=5, retries=2, block_network=True, schedule=skep.Period(hours=1)')
        self.assertEqual(keys["resources"], {"cpu": ["500m", "2000m"], "memory": ["512Mi", "auto"], "gpu": {"count": 2, "model": "H100"}})
        self.assertEqual((keys["timeout"], keys["retries"]["max"], keys["network"], keys["schedules"][0]["cron"]), ("5000ms", 2, {"egress": "none"}, "@every 3600s"))

    def test_any_cloud_is_no_constraint(self):
        self.assertEqual(self.keys('cloud="auto"'), self.keys(""))

    def test_an_image_has_terminals_and_network_interfaces_unless_the_manifest_says_otherwise(self):
        keys = self.keys('image=Image.debian_slim("3.11")')
        self.assertEqual((keys["resources"]["terminal"], keys["network"]["interfaces"]), ("yes", "yes"))
        stated = self.keys('image=Image.debian_slim("3.11"), manifest={"network": {"interfaces": "no"}, "resources": {"terminal": "no"}}')
        self.assertEqual((stated["network"]["interfaces"], stated["resources"]["terminal"]), ("no", "no"))

    def test_a_url_needs_a_token_unless_the_program_says_otherwise(self):
        for options, login in (("", "token"), ("requires_proxy_auth=False", "none")):
            self.assertEqual(self.functions(f"@app.function()\n@skep.asgi_app({options})\ndef f(): pass")["my-app-f"]["web"]["login"], login)

    def test_names_fit_a_host_name_and_stay_apart(self):
        names = place.Names("lab", "My App", "-r1")
        self.assertEqual(names.of("get_x"), "my-app-get-x-r1")
        long = {names.qualified(names.of(tag)) for tag in ("x" * 80 + "a", "x" * 80 + "b")}
        self.assertEqual(list(map(len, long)), [63, 63])
        with self.assertRaisesRegex(skep.Invalid, "would both be the function my-app-f"):
            self.functions("@app.function()\ndef f(): pass\n@app.function()\ndef F(): pass")

    def test_a_missing_env_file_is_refused_and_an_empty_one_is_no_secret(self) -> None:
        options = 'secrets=[skep.Secret.from_dotenv(filename="settings.env")]'
        self.assertRaisesRegex(skep.Invalid, "^program.py:2: there is no file settings.env", self.keys, options)
        self.write({"settings.env": ""})
        self.assertNotIn("secrets", self.keys(options))

    def test_a_reference_in_an_env_file_is_refused_without_dotenv(self) -> None:
        options = "secrets=[skep.Secret.from_dotenv()]"
        with mock.patch.dict(sys.modules, dotenv=None):
            for reference in "${HOST}/a", '"$HOST"':
                self.write({".env": f"HOST=db\nURL={reference}\n"})
                self.assertRaisesRegex(skep.Invalid, "^program.py:2: in .env, URL refers to another variable", self.keys, options)
            self.write({".env": "URL='${HOST}'\n"})
            self.assertIn("secrets", self.keys(options))

    def test_no_handle_runs_another_function_of_its_name(self) -> None:
        self.write({"helper.py": "def f(): pass"})
        self.addCleanup(sys.modules.pop, "helper", None)
        first = "@app.function()\ndef f(): pass\n"
        for text in (first + "import helper; app.function()(helper.f)", first + "@app.function(name='f')\ndef g(): pass",
                     "def f(): pass\nsmall = app.function(cpu=1)(f)\nlarge = app.function(cpu=2)(f)",
                     "for cpu in 1, 2:\n    @app.function(cpu=cpu)\n    def f(): pass"):
            with self.subTest(text), self.assertRaisesRegex(skep.Invalid, "f would replace the function of program.py:.*pass name="):
                self.load(text)
        self.assertEqual(list(self.functions(first + first)), ["my-app-f"])
        self.assertEqual(list(self.functions("def f(): pass\n" + "app.function(cpu=1)(f)\n" * 2)), ["my-app-f"])

    def test_an_environment_ends_with_its_deploy(self):
        seen = []
        with mock.patch("skep.app.session.deploy", lambda *_: seen.append(cluster.namespace())):
            for name in ("staging", None):
                self.load("").app.deploy(environment_name=name)
        self.assertEqual(seen, ["staging", "lab"])

    def test_a_refusal_names_its_line(self):
        for line in ("skep.Queue.ephemeral()", "from skep import forward; forward(80)", 'app.function(region="eu")', 'Image.debian_slim().pip_install("a", typo=1)',
                     'Image.debian_slim().entrypoint(["sh"])', 'Image.from_aws_ecr("a")', "skep.Volume.objects.list()", "app.function()((lambda: lambda: 0)())",
                     'skep.Function.from_name("a", "b").with_options(cpu=1)', 'skep.Secret.from_name("a", environment_name="other")'):
            with self.subTest(line), self.assertRaisesRegex(skep.Invalid, "^program.py:2: Skep does not support"):
                self.load(line)

    def test_the_names_of_programs_for_modal_exist(self):
        app = self.load("""
            from skep.exception import InputCancellation, RemoteError
            from skep.functions import FunctionCall
            skep.image.Image, skep.secret.Secret, skep.cls.Cls, skep.sandbox.Sandbox
            with app.image.imports():
                raise OSError("no driver")
            @app.function(serialized=True, secrets=[skep.Secret.from_name("a", environment_name="lab")])
            @skep.wsgi_app()
            def f(): pass
            @app.cls()
            class C: pass
        """).app
        self.assertEqual((list(app.registered_functions), list(app.registered_classes), app.registered_web_endpoints), (["f", "C.*"], ["C"], ["f"]))
        self.assertRegex(self.notes.getvalue(), "(?s)no driver.*serialized=")

    def test_parameters_become_options(self):
        def main(count: int, ratio=0.5, path: "pathlib.Path | None" = None, fast: bool = True, no_cache: bool = False):
            pass

        self.assertEqual(entry_options.parse("", main, "--count 3 --ratio=2 --path x --no-fast --no-cache --detach".split()),
                         ([], {"count": 3, "ratio": 2.0, "path": pathlib.Path("x"), "fast": False, "no_cache": True}, ["--detach"]))
        with self.assertRaises(SystemExit):
            entry_options.parse("", main, [])
        self.assertIn("required: --count", self.notes.getvalue())


class EarlyDeploys(Case):
    def test_a_new_function_stays_while_the_release_may_go_on(self) -> None:
        app = self.load("pass").app
        names = manifest.Plan(app.name, self.folder).names
        rows = {"site": {"name": "lab/site", "index": 7, "revision": "early"}}
        for error, deletes in ((deploy_tool.DeployFailed(1, False), 1), (deploy_tool.DeployFailed(5, False), 0), (KeyboardInterrupt(), 0)):
            sender = session._Sender(app, session.Choices(), None)
            sender.ahead.add("site")
            with mock.patch.object(session, "_deployed", return_value=rows), mock.patch.object(cluster, "request") as request:
                sender.undo_early_deploys(names, error)
            self.assertEqual(request.call_count, deletes, error)


class Sandboxes(Case):
    def isolation(self, gpu: object = None, **more: str) -> object:
        options = {"image": None, "secrets": [], "volumes": {}, "cpu": None, "memory": None, "gpu": gpu, "block_network": True}
        plan = manifest.Plan("skep", pathlib.Path(tempfile.mkdtemp(dir=self.folder)))
        return sandbox._function_keys(plan, options, more, 60).get("isolation", "cell")

    def test_a_sandbox_shares_the_kernel_only_on_request(self) -> None:
        self.assertRaisesRegex(skep.Invalid, 'no node offers gVisor; install runsc.*"isolation": "cell"', self.isolation)
        self.assertEqual(self.isolation(isolation="cell"), "cell")
        self.offers["gvisor"] = True
        self.assertEqual(self.isolation(), "gvisor")
        self.assertRaisesRegex(skep.Invalid, "gVisor has no GPUs.*SKEP_ALLOW_SHARED_KERNEL=1", self.isolation, gpu="any")
        self.assertEqual(self.isolation(gpu="any", isolation="cell"), "cell")

    def test_a_sandbox_waits_for_the_probe_of_a_new_node(self) -> None:
        self.offers["gvisor_pending"] = True
        cluster.offers.cache_clear.side_effect = lambda: self.offers.update(gvisor=True, gvisor_pending=False)
        self.assertEqual(self.isolation(), "gvisor")

    def test_the_variable_allows_a_cell_only_where_gvisor_is_impossible(self) -> None:
        with mock.patch.dict(os.environ, SKEP_ALLOW_SHARED_KERNEL="1"):
            self.assertEqual(self.isolation(), "cell")
            self.offers["gvisor"] = True
            self.assertEqual((self.isolation(), self.isolation(gpu="any")), ("gvisor", "cell"))


class Locks(Case):
    def deploy(self, *words, program="true"):
        """Deploys a program whose packages have changed, and returns the lock files that remain."""
        stage, locks = pathlib.Path(tempfile.mkdtemp(dir=self.folder)), self.folder / "program.skep-locks"
        self.write({locks / "pip-old.lock": "six==1.16.0", stage / "pip-new.txt": "idna"})
        with mock.patch.dict(os.environ, SKEP_PROGRAM=program), contextlib.suppress(deploy_tool.DeployFailed):
            deploy_tool.run({}, stage, list(words), locks)
        return os.listdir(locks)

    def test_only_a_successful_deploy_removes_an_outdated_lock_file(self):
        self.assertEqual(self.deploy(program="false"), ["pip-old.lock"])
        self.assertEqual(self.deploy("--plan"), ["pip-old.lock"])
        self.assertEqual(self.deploy("--locked"), ["pip-old.lock"])
        self.assertEqual(self.deploy(), [])

    def test_a_failure_tells_whether_a_package_source_was_unusable(self) -> None:
        for said, lacks_source in ("uv failed (unusable package source)", True), ("uv failed", False):
            self.write({"failing": f"#!/bin/sh\necho '{said}' >&2\nexit 1\n"})
            (self.folder / "failing").chmod(0o755)
            with mock.patch.dict(os.environ, SKEP_PROGRAM=str(self.folder / "failing")), self.assertRaises(deploy_tool.DeployFailed) as caught:
                deploy_tool.run({}, self.folder, [])
            self.assertEqual(caught.exception.lacks_source, lacks_source)

    def test_a_lock_file_for_arm64_stays_as_long_as_its_input(self):
        self.write({"program.skep-locks/pip-old.arm64.lock": "", "program.skep-locks/pip-new.arm64.lock": ""})
        self.assertEqual(self.deploy(), ["pip-new.arm64.lock"])

    def test_the_lock_file_of_an_image_stays_whatever_its_name(self):
        self.write({"program.skep-locks/image.conda-forge_base.lock": ""})
        self.assertEqual(self.deploy(), ["image.conda-forge_base.lock"])

    def test_all_runs_share_the_lock_file_of_one_function(self):
        locks, tool = self.folder / "program.skep-locks", self.folder / "tool"
        self.write({tool: '#!/bin/sh\nlock="$2/app-f$SUFFIX.conda-a.lock"\n[ -e "$lock" ] || echo "resolved by $SUFFIX" >"$lock"\n',
                    locks / "app-f.conda-old.lock": ""})
        tool.chmod(0o755)
        for suffix in ("-r1", "-r2", ""):
            stage = pathlib.Path(tempfile.mkdtemp(dir=self.folder))
            self.write({stage / "conda-a.yml": ""})
            with mock.patch.dict(os.environ, SKEP_PROGRAM=str(tool), SUFFIX=suffix):
                deploy_tool.run({"app-f" + suffix: {}}, stage, [], locks, suffix=suffix)
            self.assertEqual({path.name: path.read_text() for path in locks.iterdir()}, {"app-f.conda-a.lock": "resolved by -r1\n"})


class Messages(Case):
    def relayed(self, step, message):
        """What the author sees if a deploy prints this message about its only build step."""
        tool = self.folder / "tool"
        self.write({tool: '#!/bin/sh\nprintf "skep.yaml:4: %s\\n" "$MESSAGE" >&2\n'})
        tool.chmod(0o755)
        functions = {"f": {"build": {"steps": [{**step, deploy_tool.PLACE: "app.py:6: title"}]}}}
        with mock.patch.dict(os.environ, SKEP_PROGRAM=str(tool), MESSAGE=message), mock.patch.object(output, "show") as show:
            deploy_tool.run(functions, pathlib.Path(tempfile.mkdtemp(dir=self.folder)), [], self.folder / "locks")
        return "".join(call.args[1] for call in show.call_args_list)

    def test_a_title_replaces_the_command_but_not_the_reason_of_its_failure(self):
        long = "echo 'é: b'; " * 20
        steps = [({"run": "echo 'a: b'"}, "RUN echo 'a: b'"), ({"run": "echo 'a: b'\ntrue"}, "RUN echo 'a: b' ..."),
                 ({"run": long}, f"RUN {long}"), ({"run": long}, f"RUN {long}"[:100]), ({"copy": "a", "to": "/b"}, 'COPY ["a", "/b"]')]
        for step, shown in steps:
            self.assertEqual(self.relayed(step, shown), "app.py:6: title\n")
            self.assertEqual(self.relayed(step, f"{shown}: node n1: the disk is full"), "app.py:6: title: node n1: the disk is full\n")


class Siblings(Case):
    def test_a_slow_or_restarting_gateway_keeps_the_requests_that_need_it(self):
        public, private = (siblings.Sibling("f", "https", "f.example.test", 443, port) for port in (1, None))
        for error, served in ((socket.timeout, [public]), (ConnectionRefusedError, [public]), (socket.gaierror, [public, private]), (None, [])):
            with mock.patch.object(socket, "create_connection", side_effect=error), mock.patch.object(siblings, "_PROBE_S", 60):
                self.assertEqual(siblings._unreachable([public, private]), served)

    def test_the_host_of_a_gateway_keeps_its_address(self):
        self.assertFalse(siblings._has_own_host(siblings.Sibling("app-f", "https", "n1.example.test", 7500, 1)))
        self.assertTrue(siblings._has_own_host(siblings.Sibling("app-f", "https", "app-f.example.test", 7500, 1)))

    def test_a_request_has_only_the_forwarded_headers_of_the_relay(self):
        forged = [name + b": forged" for name in (b"Forwarded", b"X-Real-IP", b"X_Forwarded_For", b"X-Forwarded-Host", b"Proxy")]
        head = siblings._forwarded([b"GET / HTTP/1.1", b"Host: f.test", *forged], "https")
        self.assertNotIn(b"forged", head)
        self.assertIn(b"\r\nx-forwarded-host: f.test\r\n", head)

    def test_clients_keep_the_certificates_that_they_trusted(self):
        system, chosen, own = (b"-----BEGIN CERTIFICATE-----\n%s\n-----END CERTIFICATE-----\n" % body for body in (b"AAAA", b"BBBB", b"CCCC"))
        self.write({"system.pem": system.decode(), "chosen.pem": chosen.decode()})
        with mock.patch.dict(os.environ, {"CURL_CA_BUNDLE": "chosen.pem"}, clear=True), mock.patch.object(siblings, "_SYSTEM_BUNDLES", ["system.pem"] * 2):
            siblings._trust(str(self.folder), own)
            usual, of_requests = (pathlib.Path(os.environ[name]).read_bytes() for name in ("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"))
        self.assertEqual([usual.count(each) for each in (system, chosen, own)], [1, 0, 1])
        self.assertEqual([of_requests.count(each) for each in (system, chosen, own)], [0, 1, 1])


class Calls(Case):
    def test_a_programs_own_stream_needs_only_write_and_flush(self):
        stream = mock.Mock(spec=["write", "flush"])
        with contextlib.redirect_stderr(stream):
            place.note("a note")
        output.show(stream, "a text")
        self.assertEqual("".join(call.args[0] for call in stream.write.call_args_list), "skep: a note\na text")

    def test_json_for_a_class_with_several_methods_must_name_the_method(self):
        unit = self.load("""
            @app.cls()
            class C:
                @skep.method()
                def one(self): return 1
                @skep.method()
                def two(self): return 2
        """).app._units["C"]
        with mock.patch.object(atexit, "register"):
            handle = handlers.Served(unit, ["one", "two"]).handler()
        self.assertEqual(handle(b'{"method": "two"}'), 2)
        for payload in b"{}", b'"text"':
            self.assertRaisesRegex(skep.Invalid, 'C has the methods one, two; .* "method": "one"', handle, payload)

    def test_no_call_uses_an_object_that_has_stopped(self):
        unit = self.load("""
            @app.cls(gpu="any")
            class C:
                size: int = skep.parameter()
                @skep.enter()
                def start(self): self.is_open = True
                @skep.exit()
                def stop(self): self.is_open = False
                @skep.method()
                def get(self): return self.is_open and self.size
        """).app._units["C"]
        with mock.patch.object(atexit, "register"):
            served = handlers.Served(unit, ["get"])
        handle, pending = served.handler(), []

        def call(size):
            return values.loads(handle(values.dumps(["get", {"size": size}, [], {}, "call"])))

        def overtake(_):
            """Another thread's call comes just before this call gets the lock."""
            if pending:
                self.assertEqual(call(pending.pop()), 2)

        self.assertEqual(call(1), 1)
        pending.append(2)
        with mock.patch.object(handlers, "_COUNTING", mock.Mock(__enter__=overtake, __exit__=lambda *_: None)):
            self.assertEqual((call(1), pending, len(served.objects)), (1, [], 1))

    def test_a_local_async_method_waits_once_for_an_async_hook(self):
        model = self.load("""
            import asyncio
            starts = []
            @app.cls()
            class C:
                @skep.enter()
                async def start(self): starts.append(await asyncio.sleep(0))
                @skep.method()
                async def get(self): return len(starts)
        """).C()

        async def both():
            return await asyncio.gather(model.get.local(), model.get.local())

        self.assertEqual(asyncio.run(both()), [1, 1])

    def test_a_map_serves_both_kinds_of_loop_and_another_map(self):
        def double(payload):
            return values.dumps(values.loads(payload)[2][0] * 2)

        async def amap(payloads, **_):
            for payload in [each async for each in payloads] if hasattr(payloads, "__aiter__") else payloads:
                yield double(payload)

        async def looped():
            return [each async for each in f.map(f.map([1, 2]))]

        class Outputs:
            def __init__(self, items):
                self.items, self._forget_failures = items, mock.Mock()

            def __next__(self):
                return next(self.items)

            def __anext__(self):
                return self.items.__anext__()

        f = skep.Function.from_name("a", "f")
        target = mock.Mock(map=lambda payloads, **_: Outputs(map(double, payloads)), amap=lambda payloads, **_: Outputs(amap(payloads)))
        with mock.patch.object(cluster, "caller", lambda: mock.Mock(function=lambda *_, **__: target)):
            self.assertEqual((list(f.map(f.map([1, 2]))), asyncio.run(looped())), ([4, 8], [4, 8]))

    def test_only_the_invocation_of_a_remote_call_is_forgotten_once_read(self):
        server = mock_api.Mock(None)
        self.addCleanup(server.stop)
        os.environ.update(mock_api.NO_PROXIES)
        client, text = skep.Client(url=server.url, token=mock_api.TOKEN), "x" * (2 << 20)
        f = skep.Function.from_name("a", "f")
        with mock.patch.object(cluster, "caller", lambda: client), mock.patch.object(f._unit, "name", lambda: "echo"):
            self.assertEqual(f.spawn(text).get()[2], [text])
            self.assertEqual(server.facts["echo"]["forgotten"], 0)
            self.assertEqual(f.remote(text)[2], [text])
            self.assertEqual(server.facts["echo"]["forgotten"], 1)


class RemoteCalls(Case):
    def setUp(self):
        super().setUp()
        self.server = mock_api.Mock(None)
        self.addCleanup(self.server.stop)
        os.environ.update(mock_api.NO_PROXIES)
        self.client = skep.Client(url=self.server.url, token=mock_api.TOKEN)

    @contextlib.contextmanager
    def function(self, name):
        f = skep.Function.from_name("a", "f")
        with mock.patch.object(cluster, "caller", lambda: self.client), mock.patch.object(f._unit, "name", lambda: name):
            yield f

    def test_a_task_that_is_canceled_during_its_spawn_cancels_the_invocation(self):
        async def cancel_early(f):
            task = asyncio.ensure_future(f.remote.aio(1))
            await self.client.function("control").acall(["await", "late unanswered"])
            task.cancel()
            with self.assertRaises(asyncio.CancelledError):
                await task

        with self.function("late") as f:
            asyncio.run(cancel_early(f))
        self.assertEqual([job.state for job in self.server.jobs.values()], ["canceled"])

    def test_a_spawn_that_may_be_stored_is_not_followed_by_a_call(self):
        with self.function("broken") as f:
            self.assertRaisesRegex(skep.Error, "INTERNAL", f.remote, 1)
        self.assertEqual((len(self.server.jobs), self.server.facts["broken"]["calls"]), (1, 0))

    def test_an_output_whose_download_breaks_is_read_again(self):
        with self.function("echo") as f, mock.patch.object(skep.Invocation, "result", side_effect=[skep.Unknown("lost"), values.dumps(7)]):
            self.assertEqual(f.remote(1), 7)
        self.assertEqual(self.server.facts["echo"]["canceled"], 0)
