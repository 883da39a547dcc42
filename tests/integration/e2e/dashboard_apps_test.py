"""Applications in both command lines and in the dashboard, and what their tables leave out."""

import json
import pathlib
import subprocess

from build_steps_test import busybox_files
from cluster import COMMAND_SECONDS, FAILED, wait_for
from dashboard import ROWS, DashboardCase
from debian_images import write_image
from laptop import Laptop
from projects import write_files

HANDLER = "def handle(value):\n    print('got', value, flush=True)\n"
MANIFEST = """application: {0}
runtime: python
handler: main.py:handle
resources: {{cpu: 100m}}
functions: {{{0}-cart: {{}}, {0}-mail: {{}}}}
"""
APP = """import skep

app = skep.App("vault")


@app.function(secrets=[skep.Secret.from_dict({"KEY": "value"}), skep.Secret.from_name("db")])
def read() -> None:
    pass
"""
BOX = {
    "skep.yaml": "name: box\nimage: ./Dockerfile\ncommand: [sh]\nisolation: cell\nresources: {cpu: 100m, memory: 128Mi}\n",
    "Dockerfile": "FROM tiny\nRUN echo first >/first\nRUN echo second >/second\n",
}


class Applications(DashboardCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.skep("namespace", "create", "team")
        cls.cluster.skep("image", "import", "tiny", write_image(f"{cls.cluster.folder}/tiny", None, busybox_files()))
        cls.cluster.skep("deploy", cls.project("box", BOX))

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.laptop = Laptop(pathlib.Path(cls.cluster.folder, "laptop")).log_in(cls.web)

    @classmethod
    def project(cls, name: str, files: dict[str, str]) -> pathlib.Path:
        folder = pathlib.Path(cls.cluster.folder, name)
        folder.mkdir()
        write_files(folder, files)
        return folder

    def deploy(self, name: str, *options: str) -> None:
        folder = self.project(name, {"skep.yaml": MANIFEST.format(name), "main.py": HANDLER})
        self.cluster.skep("deploy", folder, "--in", "team", "--at-once", *options)

    def both(self, *words: str) -> list[subprocess.CompletedProcess]:
        return [self.cluster.skep(*words), self.laptop.skep(*words)]

    def test_the_logs_of_all_functions_are_merged_and_followed_until_the_deletion(self) -> None:
        self.deploy("shop")
        calls = [("team/shop-cart", "1"), ("team/shop-mail", "2"), ("team/shop-cart", "3")]
        for function, number in calls:
            self.cluster.call(function, number)
        wait_for(lambda: b"got 3" in self.cluster.skep("logs", "team/shop-cart").stdout, "the last line is logged")
        for done in self.both("app", "logs", "shop", "--in", "team", "-o", "json"):
            lines = [json.loads(line) for line in done.stdout.splitlines()]
            self.assertEqual([(line["function"], line["text"]) for line in lines], [(function, f"got {number}") for function, number in calls])
        for done in self.both("app", "logs", "team/shop", "--grep", "got 2"):
            self.assertRegex(done.stdout.decode(), r"team/shop-mail i-\w+ got 2\n$")
        for done in self.both("app", "show", "team/shop"):
            self.assertRegex(done.stdout.decode(), r"(?s)functions +2\n.*\nteam/shop-cart +healthy .*\nteam/shop-mail ")

        with self.cluster.start_skep("app", "logs", "team/shop", "--follow", "--lines", "1", stdout=subprocess.PIPE) as follower:
            self.assertIn(b"got 3", follower.stdout.readline())
            self.cluster.call("team/shop-mail", "4")
            self.assertRegex(follower.stdout.readline().decode(), r"^team/shop-mail i-\w+ got 4")
            self.assertEqual(self.laptop.skep("app", "delete", "team/shop", "--yes").stdout, b"deleted: 2 functions\n")
            follower.communicate(timeout=COMMAND_SECONDS)
        self.assertEqual(follower.returncode, 0)
        self.fails(FAILED, "app", "logs", "team/shop", says="no application is named team/shop")

    def test_a_run_has_its_owner_and_the_usage_row_of_its_function(self) -> None:
        for suffix in ("-r00000a", "-r00000b"):
            folder = self.project(suffix[1:], {"skep.yaml": f"name: job{suffix}\nruntime: python\nhandler: main.py:handle\n", "main.py": HANDLER})
            self.cluster.skep("deploy", folder, "--at-once", "--lease", f"trial{suffix}")
            self.cluster.call(f"job{suffix}", "1")
            self.assertRegex(self.cluster.skep("app", "list").stdout.decode(), rf"trial{suffix} +run +healthy +1 +1 +dev ")
            self.cluster.skep("app", "delete", f"trial{suffix}", "--yes")

        def calls() -> dict[str, int]:
            return {row["function"]: row["calls"] for row in self.cluster.rows("usage", "--by", "function") if row["function"].startswith("job")}

        wait_for(lambda: sum(calls().values()) == 2, "both calls are counted")
        self.assertEqual(calls(), {"job": 2})

    def test_the_deletion_of_an_app_takes_its_own_secrets(self) -> None:
        folder = self.project("vault", {"vault.py": APP, "db.env": "PASSWORD=x\n"})
        self.cluster.skep("secret", "set", "team/db", "--file", folder / "db.env")
        self.laptop.skep("deploy", folder / "vault.py", "--in", "team")
        self.assertEqual(self.cluster.skep("app", "delete", "team/vault", "--yes").stdout, b"deleted: 1 function and 1 secret\n")
        self.assertEqual([row["name"] for row in self.cluster.rows("secret", "list")], ["team/db"])

    def test_tables_count_what_they_hide_and_json_keeps_it(self) -> None:
        mine = self.project("mine", {"skep.yaml": "name: skep-files-mine\nruntime: python\nhandler: main.py:handle\n", "main.py": HANDLER})
        self.laptop.skep("deploy", mine, "--at-once")  # It runs in a builder.
        self.assertIn("skep.deploy", [row["name"] for row in self.cluster.rows("function", "list") if row.get("internal")])
        for noun in ("app", "function"):
            for done in self.both(noun, "list"):
                self.assertIn(b"skep-files-mine", done.stdout)
                self.assertNotIn(b"skep.deploy", done.stdout)
                self.assertRegex(done.stderr.decode(), r"not shown without --all: \d+ rows? of Skep's own functions")
            for done in self.both(noun, "list", "--all"):
                self.assertIn(b"skep.deploy", done.stdout)
        for done in self.both("image", "list"):
            self.assertIn(b"Dockerfile:3: RUN echo second", done.stdout)
            self.assertNotIn(b"echo first", done.stdout)
            self.assertRegex(done.stderr.decode(), r"--all: 1 cached build step \(\d")
        self.assertIn("Dockerfile:2: RUN echo first >/first", [row.get("step") for row in self.cluster.rows("image", "list")])

        b = self.browser
        self.go("#/images")
        b.shows("main", "image of box", "RUN echo second", "Not shown: 1 cached build step")
        b.click("main a", "image of box")
        b.shows("[aria-label=Layers]", "tiny", "RUN echo first", "RUN echo second")

    def test_the_page_of_an_application_has_its_parts_and_deletes_it(self) -> None:
        b = self.browser
        self.deploy("blog")
        self.cluster.call("team/blog-mail", "5")
        b.click("[aria-label=Applications] a", "team/blog")
        b.shows("[aria-label=Functions]", "team/blog-cart", "team/blog-mail")
        b.shows("[aria-label=Revisions]", "team/blog-cart", "current")
        b.shows(".log", "blog-mail got 5")
        self.check_pages({"#/applications": ["team/blog"], "#/applications/team/blog": ["got 5"]})
        b.screen(1280, 900)
        self.sign_in("viewer", "team", "#/applications/team/blog")
        self.is_disabled("Delete", "function.deploy")
        self.sign_in("developer", "team", "#/applications/team/blog")
        self.ask("Delete", "team/blog-cart, team/blog-mail")
        self.confirm("Deleted team/blog")
        wait_for(lambda: self.address() == "#/applications" and "blog" not in b.text(ROWS), "the list lacks the application")
        self.assertNotIn("team/blog-cart", [row["name"] for row in self.cluster.rows("function", "list")])

    def test_a_sandbox_that_was_closed_is_no_problem(self) -> None:
        b = self.browser
        self.cluster.skep("exec", "box", "--", "true")
        self.cluster.skep("exec", "box", "--timeout", "1s", "--", "sleep", "600", check=False)
        self.go("#/events?subject=box")
        b.shows(".decisions", "ended: the invocation has finished", "ended: its timeout has passed")
        self.assertEqual(b.text(".decisions .bad"), "")
