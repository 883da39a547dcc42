"""What an editor, help() and a shell show of the package: docstrings, examples and signatures."""

from __future__ import annotations

import ast
import enum
import importlib
import inspect
import pydoc
import re
import textwrap
import unittest
from collections.abc import Iterator
from typing import Any
from unittest import mock

import skep
from skep.app import options

# The import paths of programs for Modal.
MODULES = "cls container_process functions image sandbox secret stream_type volume".split()
# Users get objects of these classes, but never write their names.
UNNAMED = {
    "skep.app.classes": "Obj",
    "skep.app.volume": "Upload",
    "skep._client.container_process": "StreamReader StreamWriter",
    "skep._client.sandbox_files": "FileIO FileInfo FileType Filesystem",
}
# These properties return methods whose parameters are those of the user's function.
FORWARDING = ("remote", "remote_gen", "spawn")

app = skep.App("shown")


@app.function()
def square(number: int, *, twice: bool = False) -> int:
    return number * number * (1 + twice)


@app.cls()
class Model:
    @skep.method()
    def predict(self, value: float) -> float:
        return value


def public_names() -> dict[str, Any]:
    found = {f"skep.{name}": getattr(skep, name) for name in dir(skep) if not name.startswith("_")}
    for module_name in MODULES:
        module = importlib.import_module(f"skep.{module_name}")
        found.update(
            {f"skep.{module_name}.{name}": getattr(module, name) for name in module.__all__}
        )
    found.update({f"skep.exception.{name}": value for name, value in vars(skep.exception).items()})
    for module_name, names in UNNAMED.items():
        module = importlib.import_module(module_name)
        found.update({name: getattr(module, name) for name in names.split()})
    return {name: value for name, value in found.items() if is_own(value)}


def is_own(value: object) -> bool:
    return str(getattr(value, "__module__", "")).partition(".")[0] == "skep"


def public_classes() -> dict[str, type]:
    return {name: value for name, value in public_names().items() if inspect.isclass(value)}


def members_of(kind: type) -> Iterator[tuple[str, Any]]:
    """The methods and properties that the package defines, also in a base class."""
    for name in dir(kind):
        definer = next(base for base in (*kind.__mro__, type) if name in vars(base) or base is type)
        if name.startswith("_") or not is_own(definer) or issubclass(kind, enum.Enum):
            continue
        member = getattr(kind, name)
        if type(member).__name__ == "Refused":  # It exists only to name an alternative.
            continue
        if callable(member) or isinstance(member, property):
            yield name, member


def public_routines() -> Iterator[tuple[str, Any]]:
    for name, value in public_names().items():
        if inspect.isfunction(value):
            yield name, value
    for class_name, kind in public_classes().items():
        for name, member in members_of(kind):
            yield f"{class_name}.{name}", member


def examples_in(docstring: str | None) -> list[str]:
    blocks = re.findall(
        r"(?m)^Example:\n((?:    .*\n|\n)+)", inspect.cleandoc(docstring or "") + "\n"
    )
    return [textwrap.dedent(block) for block in blocks]


def parameters_of(routine: Any) -> list[str]:
    return list(inspect.signature(routine).parameters)


class Docstrings(unittest.TestCase):
    def test_the_search_finds_the_api(self) -> None:
        names = dict(public_routines())
        for name in ("App.function", "Sandbox.create", "Sandbox.url", "Image.pip_install", "enter"):
            self.assertIn(f"skep.{name}", names)

    def test_each_class_has_a_docstring_with_an_example(self) -> None:
        lacking = []
        for name, kind in public_classes().items():
            docstring = vars(kind).get("__doc__")
            if not docstring or not (issubclass(kind, BaseException) or examples_in(docstring)):
                lacking.append(name)
        self.assertEqual(lacking, [])

    def test_each_method_has_a_docstring(self) -> None:
        self.assertEqual([name for name, routine in public_routines() if not routine.__doc__], [])

    def test_each_example_is_python(self) -> None:
        for name, value in [*public_classes().items(), *public_routines()]:
            for example in examples_in(value.__doc__):
                compile(example, name, "exec", ast.PyCF_ALLOW_TOP_LEVEL_AWAIT)

    def test_app_function_describes_each_keyword(self) -> None:
        described = re.findall(r"(?m)^    (\w+): ", inspect.getdoc(skep.App.function) or "")
        self.assertEqual(sorted(described), sorted(options.Options.__annotations__))


class Signatures(unittest.TestCase):
    def test_no_method_shows_a_wrapper_or_hides_behind_a_property(self) -> None:
        for name, routine in public_routines():
            with self.subTest(name):
                if isinstance(routine, property):
                    if name.rpartition(".")[2] in FORWARDING:
                        continue
                    returned = str(routine.fget.__annotations__.get("return"))
                    self.assertNotRegex(returned, r"^(_|Both|Either|Callable)")
                    continue
                self.assertNotIn("waits", parameters_of(routine))
                self.assertFalse(routine.__name__.startswith("_"))
                shown = pydoc.plain(pydoc.render_doc(routine))
                self.assertIn(str(routine.__doc__).partition("\n")[0], shown)

    def test_the_form_for_asyncio_has_the_same_description(self) -> None:
        duals = {name: routine for name, routine in public_routines() if hasattr(routine, "aio")}
        self.assertGreater(len(duals), 50)
        for name, routine in duals.items():
            with self.subTest(name):
                self.assertEqual(inspect.signature(routine.aio), inspect.signature(routine))
                self.assertEqual(routine.aio.__doc__, routine.__doc__)

    def test_a_bound_method_shows_its_own_parameters(self) -> None:
        made = skep.Dict.from_name("made")
        self.assertEqual(parameters_of(skep.Dict.put), ["self", "key", "value", "skip_if_exists"])
        self.assertEqual(parameters_of(made.put), ["key", "value", "skip_if_exists"])
        self.assertEqual(parameters_of(made.put.aio), ["key", "value", "skip_if_exists"])
        self.assertTrue(inspect.iscoroutinefunction(made.put.aio))
        self.assertFalse(inspect.iscoroutinefunction(made.put))

    def test_a_call_shows_the_parameters_of_the_function(self) -> None:
        for function, parameters in ((square, ["number", "twice"]), (Model().predict, ["value"])):
            for name in FORWARDING:
                for routine in (getattr(function, name), getattr(function, name).aio):
                    self.assertEqual(parameters_of(routine), parameters)
                    self.assertIn(getattr(type(function), name).__doc__, pydoc.render_doc(routine))

    def test_a_function_can_be_inspected_while_its_application_is_not_running(self) -> None:
        self.assertIn("remote", dict(inspect.getmembers(square)))
        mock.create_autospec(square).remote(7)
        self.assertRaisesRegex(skep.Invalid, "is not running", getattr, square, "name")

    def test_help_shows_the_keywords(self) -> None:
        for routine in (app.function, app.cls, skep.Sandbox.create, skep.Sandbox.create.aio):
            shown = pydoc.plain(pydoc.render_doc(routine))
            for keyword in ("image", "secrets", "volumes", "gpu", "timeout", "block_network"):
                self.assertIn(keyword, parameters_of(routine))
                self.assertIn(f"{keyword}: ", shown)
