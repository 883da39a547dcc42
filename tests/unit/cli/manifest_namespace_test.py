"""The namespace to which python -m skep deploy sends a directory."""

import pathlib
import sys
import tempfile
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "clients/python"))

import skep  # noqa: E402
from skep._cli import manifest  # noqa: E402


def namespace(text: str, given: str | None = None, function: str | None = None, encoding: str = "utf-8") -> str:
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "skep.yaml").write_bytes(text.encode(encoding))
        return manifest.namespace(folder, given, function)


class Namespace(unittest.TestCase):
    def test_each_style_of_yaml(self) -> None:
        for text in ["name: shop/f", "%YAML 1.1\n---\n# name: x/f\n'name' : \"shop/f\" # x/f\r\n", "  name:\n    shop/f\n", "name: >-\n  shop/f\n",
                     '{"env":{"name":"x/f"},\n"name":"shop\\/f"}', "{command: [a, 'b}'], image: docker://x/f:1, name: shop/f}",
                     "env:\n  name: x/f\n  A: it's [\nname: shop/f", "command:\n- sh\n- |\n  name: x/f\n\n  '{\nname: shop/f",
                     "command:\n  - sh\n  - 'a\n  name: x/f'\nname: shop/f", "secrets:\n- name: db\n- {name: a}\nname: shop/f",
                     "a: b\n  'c\nname: shop/f\nd: 'e'", "functions:\n  shop/f: {calls: [x/f]}\n", "functions: {shop/f: {}, shop/g}",
                     "placement: {require: {x/f: y}}\nfunctions:\n  # x/f:\n  shop/f:\n    handler: a:b\n"]:
            for encoding in "utf-8", "utf-8-sig", "utf-16":
                self.assertEqual(namespace(text, encoding=encoding), "shop", text)

    def test_the_options_choose(self) -> None:
        self.assertEqual([namespace("name: f\ncalls: [x/f]"), namespace("name: f", "shop"), namespace("", "shop")], ["default", "shop", "shop"])
        several = "functions:\n  a/f:\n    x: y\n  b/g: {}\n  f: {}\n"
        self.assertEqual([namespace(several, function=name) for name in ("a/f", "g", "f")], ["a", "b", "default"])

    def test_it_never_guesses(self) -> None:
        self.assertRaisesRegex(skep.Invalid, "--in other: .* shop/f", namespace, "name: shop/f", "other")
        for text in "", "]", "a: {'", "nmae: shop/f", r'name: "shop\x2ff"', "functions: &all\n  shop/f: {}", "functions: !!map\n  shop/f: {}", "name: *shop":
            self.assertRaisesRegex(skep.Invalid, "cannot find a valid name", namespace, text)


if __name__ == "__main__":
    unittest.main()
