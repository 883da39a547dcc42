"""The software bills of materials in the Debian packages of the build SKEP_BUILD, compared with the packaged programs themselves."""
import json
import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

SOURCE = Path(__file__).resolve().parents[3]
BUILD = Path(os.environ["SKEP_BUILD"])
PACKAGES = ("skep", "skep-scheduler", "skep-agent", "libskep-runner-dev")


def run(*words, **options):
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, **options)
    if done.returncode != 0:
        raise AssertionError(f"{words}: {done.stdout}{done.stderr}")
    return done.stdout


class Sbom(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.scratch = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        run(SOURCE / "deploy/build-packages.sh", "--from", BUILD, cls.scratch, env={**os.environ, "XDG_STATE_HOME": str(cls.scratch / "state")})
        cls.debs, cls.documents = {}, {}
        for package in PACKAGES:
            cls.debs[package], = cls.scratch.glob(f"{package}_*.deb")
            run("dpkg-deb", "--extract", cls.debs[package], cls.scratch / package)
            cls.documents[package] = json.loads((cls.scratch / package / f"usr/share/doc/{package}/sbom.cdx.json").read_text())

    def components(self, package, linkage, file=None):
        wanted = [{"name": "skep:linkage", "value": linkage}, *([{"name": "skep:file", "value": file}] if file else [])]
        return {each["name"]: each for each in self.documents[package]["components"] if all(p in each["properties"] for p in wanted)}

    def test_each_describes_its_package(self):
        for package, document in self.documents.items():
            own = document["metadata"]["component"]
            self.assertEqual((document["bomFormat"], own["name"]), ("CycloneDX", package))
            self.assertEqual(own["version"], run("dpkg-deb", "--field", self.debs[package], "Version").strip())
            self.assertCountEqual(document["dependencies"][0]["dependsOn"], {each["bom-ref"] for each in document["components"]})
            for each in document["components"]:
                origins = ("pkg:deb/debian/", "pkg:pypi/", "pkg:generic/gcc@")
                self.assertTrue(each["scope"] == "optional" or (each["version"] and each["purl"].startswith(origins)), each)

    def test_the_cli_brings_uv_with_its_notice_and_its_own_bill(self):
        version = self.components("skep", "included", "/usr/lib/skep/uv")["uv"]["version"]
        self.assertEqual(run(self.scratch / "skep/usr/lib/skep/uv", "--version").split()[1], version)
        self.assertLessEqual({"uv", "uv.cyclonedx.json"}, set(os.listdir(self.scratch / "skep/usr/share/doc/skep/licenses")))

    def test_the_cli_brings_the_dockerfile_parser_with_its_notices(self):
        self.assertEqual(list(self.components("skep", "included", "/usr/lib/skep/e2b_dockerfile_utils.whl")), ["e2b-dockerfile-utils"])
        self.assertTrue((self.scratch / "skep/usr/lib/skep/e2b_dockerfile_utils.whl").is_file())
        self.assertLessEqual({"e2b-dockerfile-utils", "e2b-dockerfile-utils.NOTICE"}, set(os.listdir(self.scratch / "skep/usr/share/doc/skep/licenses")))

    def test_code_that_is_compiled_in_is_named_for_its_programs_only(self):
        scheduler = self.components("skep-scheduler", "compiled-in", "/usr/bin/skep-scheduler")
        web = self.components("skep-scheduler", "compiled-in", "/usr/bin/skep-web")
        self.assertLessEqual({"libraft", "uthash-dev", "libbsd-dev"}, scheduler.keys())
        self.assertTrue(scheduler["libraft"]["version"].startswith("0.15"))
        self.assertEqual(scheduler["uthash-dev"]["version"], run("dpkg-query", "-W", "-f", "${Version}", "uthash-dev"))
        self.assertRegex(" ".join([*web, *self.components("skep-scheduler", "shared", "/usr/bin/skep-web")]), "llhttp")
        self.assertLessEqual({"libc6-dev", "nettle-dev"}, self.components("skep-agent", "compiled-in", "/usr/bin/skep-cell").keys())
        for others in web, self.components("skep-agent", "compiled-in"):
            self.assertFalse({"libraft", "libssl-dev", "linux-libc-dev"} & others.keys())

    def test_libraft_comes_with_the_source_that_was_compiled(self):
        for package in "skep", "skep-scheduler":
            shipped = self.scratch / package / f"usr/share/doc/{package}/licenses/libraft-source"
            patches = [p["value"] for p in self.components(package, "compiled-in")["libraft"]["properties"] if p["name"] == "skep:patch"]
            self.assertEqual(patches, sorted(file.name for file in shipped.glob("*.patch")))
            run("sh", "-e", "-c", "\n".join(re.findall(r"^    (.*)", (shipped / "README.md").read_text(), re.M)), cwd=shipped)
            source, = shipped.glob("raft-*")
            run("diff", "--recursive", "--exclude=stamp", source, BUILD / "libraft/source")

    def test_shared_libraries_are_those_that_the_package_depends_on(self):
        for package in PACKAGES[:3]:
            depends = set(re.findall(r"(?:^|[,|] )([\w.+-]+)", run("dpkg-deb", "--field", self.debs[package], "Depends")))
            shared, loaded = self.components(package, "shared"), self.components(package, "loaded-on-demand")
            self.assertEqual(shared.keys() - depends, set())
            # Only dependencies that are written by hand have alternatives, with and without this suffix.
            known = {name.removesuffix("t64") for name in (*shared, *loaded)}
            self.assertEqual({name.removesuffix("t64") for name in depends if name.startswith("lib")} - known, set())

    def test_code_that_is_compiled_in_has_its_notice_and_is_in_built_using(self):
        for package in PACKAGES[:3]:
            used = run("dpkg-deb", "--field", self.debs[package], "Built-Using")
            for name, each in self.components(package, "compiled-in").items():
                if each["purl"].startswith("pkg:generic/gcc@"):
                    continue  # Built-Using names only Debian's sources, and the license of GCC's runtime asks for no notice.
                source, = (p["value"] for p in each["properties"] if p["name"] == "skep:source")
                self.assertIn("{} (= {})".format(*source.split()), used)
                self.assertTrue((self.scratch / package / f"usr/share/doc/{package}/licenses/{name}").read_text())
