"""The package `modal` that Skep provides on request, without a cluster. python_apps_test.py runs it with a cluster."""

import contextlib
import importlib
import inspect
import io
import os
import pathlib
import subprocess
import sys
import tempfile
import typing
import unittest
from unittest import mock

HERE = pathlib.Path(__file__).resolve().parent
LIBRARY = HERE.parents[2] / "clients/python"
sys.path.insert(0, str(LIBRARY / "skep/_as_modal"))
import modal  # noqa: E402
import skep  # noqa: E402


def python(*words, **variables):
    return subprocess.run([sys.executable, "-BS", *words], env={"PATH": os.environ["PATH"], **variables}, capture_output=True, text=True, timeout=120)


class Names(unittest.TestCase):
    def test_each_public_name_imports(self):
        for line in (HERE / "names_modal.txt").read_text().splitlines()[1:]:
            module, *names = line.split()
            for name in names:
                with self.subTest(f"{module}.{name}"):
                    exec(f"from {module} import {name}", {})

    def test_each_module_can_be_inspected(self):
        for inner in importlib.import_module("skep.app.alias_names").MODULES:
            module = importlib.import_module(f"modal.{inner}".rstrip("."))
            exec(f"from {module.__name__} import *", {})
            self.assertTrue(inspect.getmembers(module))
            self.assertFalse(hasattr(module, "absent"))

    def test_a_supported_name_is_skeps_object_in_each_module(self):
        self.assertIs(modal.App, skep.App)
        self.assertIs(modal.app.App, skep.App)
        self.assertIs(modal.sandbox.Sandbox, skep.Sandbox)
        self.assertIs(modal.Error, skep.Error)
        self.assertIs(modal.exception.NotFoundError, skep.exception.NotFoundError)
        self.assertIsInstance(modal.Function.from_name("a", "b"), modal.functions.Function)

    def test_an_unsupported_name_refuses_only_when_it_is_used(self):
        class Mine(modal.Queue):
            pass

        self.assertIs(modal.Queue, modal.queue.Queue)
        self.assertNotIsInstance(1, modal.Queue)
        self.assertEqual(typing.get_args(typing.Optional[modal.Queue[int]]), (modal.Queue, type(None)))
        self.assertTrue(hasattr(skep, "Queue"))
        for use in (modal.Queue, modal.Queue.from_name, modal.Queue.objects.list.aio, Mine):
            self.assertRaisesRegex(skep.Invalid, "Skep does not support Queue; use spawn or map", use)
        self.assertRaisesRegex(skep.Invalid, "Skep does not support billing.workspace_billing_report", modal.billing.workspace_billing_report)

    def test_an_unsupported_enumeration_refuses_a_loop(self):
        self.assertRaisesRegex(skep.Invalid, "Skep does not support", iter, modal.call_graph.InputStatus)

    def test_an_empty_list_of_allowed_visitors_is_not_ignored(self):
        self.assertRaisesRegex(skep.Invalid, "inbound_cidr_allowlist=", modal.Sandbox.create, inbound_cidr_allowlist=[])

    def test_a_build_does_not_start_the_entry_point(self):
        created = []

        async def create(*, app, image, manifest):
            self.assertEqual(manifest, {"isolation": "cell"})
            created.append(image)
            raise LookupError

        async def run(_waits, function, **keywords):
            return await create(**keywords)

        waits = importlib.import_module("skep._caller.aio").Waits
        no_gvisor = mock.patch("skep.app.cluster.has_gvisor", return_value=False)
        with mock.patch.object(waits, "run", run), no_gvisor, self.assertRaises(LookupError):
            modal.Image.debian_slim().cmd(["migrate"]).build()
        self.assertEqual(importlib.import_module("skep.app.sandbox").SandboxMaker.default_command(created[0]), ())

    def test_a_name_that_modal_has_removed_is_absent_and_names_its_replacement(self):
        self.assertFalse(hasattr(modal, "Stub"))
        self.assertRaisesRegex(ImportError, "use App", exec, "from modal import Stub", {})
        self.assertRaises(ModuleNotFoundError, importlib.import_module, "modal._absent")

    def test_each_exception_can_be_caught(self):
        for name in set(modal.exception.__all__) - {"simulate_preemption"}:
            self.assertTrue(issubclass(getattr(modal.exception, name), BaseException), name)
        self.assertTrue(issubclass(modal.exception.ImageBuildError, modal.exception.RemoteError))
        self.assertFalse(issubclass(modal.exception.NotFoundError, modal.exception.ImageBuildError))

    def test_only_the_client_of_the_alias_is_ignored(self):
        modal.Secret.from_name("a", client=modal.Client.from_credentials("id", "secret"))
        self.assertRaisesRegex(skep.Invalid, "client=", modal.Secret.from_name, "a", client=skep.Client("http://127.0.0.1:1", "token"))

    def test_each_lookup_by_id_takes_the_client(self):
        for kind in (modal.Dict, modal.FunctionCall, modal.Volume):
            self.assertEqual(kind.from_id("a", modal.Client.from_env()).object_id, "a")

    def test_a_keyword_may_ask_for_what_skep_does_anyway(self):
        modal.Image.from_registry("a", platform="linux/amd64")
        modal.Image.from_registry("a", platform="linux/arm64")
        self.assertRaisesRegex(skep.Invalid, "platform=", modal.Image.from_registry, "a", platform="linux/riscv64")
        with contextlib.redirect_stderr(io.StringIO()) as said:
            modal.App("a", tags={"team": "b"})
        self.assertIn("tags= in App has no effect", said.getvalue())


class Processes(unittest.TestCase):
    def test_the_wheel_provides_the_alias_as_one_file(self):
        with tempfile.TemporaryDirectory() as folder:
            python(str(LIBRARY / "skep_build.py"), folder)
            wheel, = pathlib.Path(folder).iterdir()
            self.assertIn("No module named 'modal'", python("-c", "import modal", PYTHONPATH=str(wheel)).stderr)
            path = python("-m", "skep", "as-modal", PYTHONPATH=str(wheel)).stdout.strip()
            check = "import modal; print(modal.App.__module__, bool(modal.config.config['token_id']), modal.config.config.get('server_url'))"
            done = python("-c", check, PYTHONPATH=path)
        self.assertEqual(done.stdout, "skep.app.application True None\n", done.stderr)

    def test_the_id_of_an_image_finds_its_steps_but_stores_no_secret(self):
        with tempfile.TemporaryDirectory() as cache:
            def evaluate(expression):
                return python("-c", f"from modal import *; print({expression})", PYTHONPATH=str(LIBRARY / "skep/_as_modal"), XDG_CACHE_HOME=cache)

            plain = evaluate("Image.debian_slim().pip_install('six').object_id").stdout.strip()
            self.assertEqual(evaluate(f"Image.from_id({plain!r}).steps[1].value").stdout, "['six']\n")
            with_secret = "Image.debian_slim().run_commands('a', secrets=[Secret.from_dict({'A': 'b'})]).object_id"
            self.assertEqual(evaluate(f"Image.from_id({with_secret}).steps[1].value").stdout, "['a']\n")
            self.assertIn("NotFoundError", evaluate(f"Image.from_id({evaluate(with_secret).stdout.strip()!r})").stderr)

    def test_modals_variable_chooses_the_namespace_unless_an_option_does(self):
        variables = {"PYTHONPATH": str(LIBRARY), "SKEP_URL": "http://127.0.0.1:1", "SKEP_TOKEN": "token", "MODAL_ENVIRONMENT": "staging"}
        self.assertIn("namespace staging\n", python("-m", "skep", "as-modal", "true", **variables).stderr)
        self.assertIn("namespace lab\n", python("-m", "skep", "as-modal", "--in", "lab", "true", **variables).stderr)
        change = "import modal; from skep.app.cluster import namespace as n; print(n(), modal.config.config.override_locally('environment', 'b') or n())"
        self.assertEqual(python("-m", "skep", "as-modal", sys.executable, "-BSc", change, **variables).stdout, "staging b\n")

    def test_a_missing_program_is_named(self):
        done = python("-m", "skep", "as-modal", "--in", "lab", "absent", "--help",
                      PYTHONPATH=str(LIBRARY), SKEP_URL="http://127.0.0.1:1", SKEP_TOKEN="token")
        self.assertRegex(done.stderr, "namespace lab\nskep: cannot run absent: No such file")
