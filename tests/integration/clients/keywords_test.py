"""The table of keywords in docs/reference/python-apps.md agrees with the library, and with the manifest's generated reference.

A default's cell may continue with an explanation, after a colon. In the last column, "same" may continue after a comma.
"""

import re

import app_test
from skep.app import options

REFERENCE = app_test.HERE.parents[2] / "docs/reference"
SAMPLES = {
    "name": '"g"', "image": 'Image.from_registry("ubuntu:24.04")', "env": '{"A": "b"}', "secrets": '[skep.Secret.from_name("s")]',
    "volumes": '{"/data": skep.Volume.from_name("v")}', "gpu": '"L4"', "schedule": "skep.Period(hours=1)", "enable_memory_snapshot": "True",
    "block_network": "True",
}


def table(page, heading):
    section = (REFERENCE / page).read_text("utf-8").split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [[cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]] for line in section.split("\n") if line.startswith("| `")]


def names(cell):
    return re.findall(r"`([^`]+)`", cell)


def stated(cell):
    return re.sub(r"[`*]", "", cell).partition(": ")[0]


class Table(app_test.Case):
    def setUp(self):
        super().setUp()
        self.rows = table("python-apps.md", "Keywords and manifest keys")
        self.mapped = [(names(keyword)[0], names(keys), manifest, python) for keyword, _, keys, manifest, python in self.rows if keys]
        self.assertTrue(self.mapped)

    def written(self, arguments, key):
        """What the library writes for the key, in the notation of the pages. None if it leaves the key to the manifest's default."""
        (name, value), = self.functions(f"@app.function({arguments})\ndef f(): pass\n").items()
        value["name"] = name.replace("my-app-f", "APP-FUNCTION")
        value["env"] = {variable: text for variable, text in value["env"].items() if not variable.startswith("_SKEP")}
        for part in key.split("."):
            value = value.get(part, {})
        if value == {}:
            return None
        return re.sub(r"^(\d+)ms$", lambda match: f"{int(match[1]) / 60000:g}m", str(value))

    def test_it_has_each_keyword_once(self):
        self.assertCountEqual([name for row in self.rows for name in names(row[0])], options.Options.__annotations__)

    def test_each_keyword_sets_its_keys(self):
        for keyword, keys, _, _ in self.mapped:
            for key in keys:
                with self.subTest(key):
                    self.assertNotEqual(self.written(f"{keyword}={SAMPLES.get(keyword, 7)}", key), self.written("", key))

    def test_the_defaults_of_a_manifest_are_those_of_its_reference(self):
        defaults = {names(row[0])[0]: row[2] or "none" for row in table("manifest.md", "Keys")}
        for keyword, keys, manifest, _ in self.mapped:
            with self.subTest(keyword):
                self.assertIn(stated(manifest), re.split(r"; |, else ", defaults[keys[0]]))

    def test_the_defaults_of_a_python_file_are_what_the_library_writes(self):
        for keyword, keys, manifest, python in self.mapped:
            with self.subTest(keyword):
                expected = stated(manifest if python.partition(",")[0] == "same" else python)
                self.assertEqual(self.written("", keys[0]) or stated(manifest), expected)
