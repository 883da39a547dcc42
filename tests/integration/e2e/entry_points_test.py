"""A deploy of an image warns of what it knows, and each line that it prints works when pasted."""

import pathlib
import re
import subprocess
import tempfile
import unittest

from buildah import busybox_files
from cluster import FAILED, USAGE, ClusterCase, wait_for
from debian_images import PATH, directory, script, write_image
from laptop import Laptop
from projects import write_files
from web_apps import Site

ISOLATIONS = ("cell", "gvisor")
PAGES = {"outer/index.html": "outer", "inner/index.html": "inner"}
COUNT = script('echo note >>"$1/all"; wc -l <"$1/all"')


class EntryPoints(ClusterCase):
    AGENTS, GVISOR = 1, True

    @classmethod
    def prepare(cls) -> None:
        cls.top = pathlib.Path(cls.cluster.folder)
        cls.laptop = Laptop(tempfile.mkdtemp(dir=cls.top))
        cls.laptop.environ["SKEP_CONTEXTS"] = cls.cluster.contexts
        wait_for(lambda: cls.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor on n1", 60)

    def project(self, name: str, manifest: str, **config: object) -> pathlib.Path:
        files = busybox_files() | PAGES | {"usr/bin/count": COUNT, "app/data": directory(0o755, 1200, 1300)}
        self.cluster.skep("image", "import", name, write_image(self.top / f"image-{name}", None, files, **{"Env": [PATH], **config}))
        write_files(self.top / name, {"skep.yaml": f"name: {name}\nimage: {name}\n{manifest}\n"})
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        return self.top / name

    def deploy(self, folder: pathlib.Path) -> str:
        return self.cluster.skep("deploy", folder).stderr.decode()

    def paste(self, folder: pathlib.Path, *lines: str) -> None:
        with open(folder / "skep.yaml", "a") as manifest:
            manifest.writelines(f"{line}\n" for line in lines)

    def page(self, name: str) -> bytes:
        return Site(self.cluster, name).wait_routed().request("GET", "/").body

    def test_a_waiting_deploy_names_the_ports_and_the_line_cures_it(self) -> None:
        servers = "httpd -p 127.0.0.1:9229 -h /inner; httpd -p 127.0.0.1:2019 -h /inner; exec httpd -f -p 8871 -h /outer"
        for isolation in ISOLATIONS:
            name = f"fixed-{isolation}"
            folder = self.project(name, f"web: {{login: none}}\nisolation: {isolation}\ncalls: [{name}]", Cmd=["sh", "-c", servers])
            with self.cluster.start_skep("deploy", folder, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True) as deploy:
                said = next((line for line in deploy.stderr if "8871" in line), "")
                deploy.terminate()
            self.assertIn("listens on ports 8871, 2019, 9229, but not yet on $PORT (8080)", said)
            line = said.strip().partition(", set ")[2]
            self.assertIn(line, self.cluster.skep("why", name).stdout.decode())
            self.paste(folder, line)
            self.deploy(folder)
            self.assertEqual(self.page(name), b"outer")

    def test_the_failure_names_a_debugger_without_advising_it(self) -> None:
        folder = self.project("debugged", "web: {}\nstartup_timeout: 4s", Cmd=["httpd", "-f", "-p", "[::1]:9229"])
        self.fails(FAILED, "deploy", folder, says=r"did not start: .*listens on port 9229, but not yet on \$PORT \(8080\); if it needs more time")

    def test_a_slow_server_with_an_internal_port_starts(self) -> None:
        loads = "httpd -p 29500 -h /inner; sleep 8; exec httpd -f -p $PORT -h /outer"
        folder = self.project("slow", "web: {login: none}", Cmd=["sh", "-c", loads])
        self.assertIn("listens on port 29500", self.deploy(folder))
        self.assertEqual(self.page("slow"), b"outer")
        self.assertNotIn("start_ports", self.cluster.rows("function", "show", "slow")[0])

    def test_the_port_of_a_proxy_leaves_the_inner_server_its_own(self) -> None:
        servers = "httpd -p 4000 -h /outer && exec httpd -f -p $PORT -h /inner"
        folder = self.project("proxy", "web: {login: none}", Env=[PATH, "PORT=4001"], ExposedPorts={"4000/tcp": {}}, Cmd=["sh", "-c", servers])
        self.assertRegex(self.deploy(folder), r"PORT, 4001, but the image exposes 4000; .* set web: \{port: 4000\}")
        write_files(folder, {"skep.yaml": "name: proxy\nimage: proxy\nweb: {login: none, port: 4000}\n"})
        self.assertNotIn("warning", self.deploy(folder))
        self.assertEqual(self.page("proxy"), b"outer")

    def test_a_job_keeps_its_files_with_the_printed_volumes(self) -> None:
        volumes = {path: {} for path in ("/app/data/", "/var/my/notes", "/var/my", "/tmp", "/lib/own")}
        for isolation in ISOLATIONS:
            name = f"job-{isolation}"
            folder = self.project(name, f"isolation: {isolation}", User="app", WorkingDir="/app", Entrypoint=["count"], Cmd=["data"], Volumes=volumes)
            said = self.deploy(folder)
            self.assertIn("VOLUME /lib/own, where no volume can be mounted", said)
            self.assertIn("a new volume is empty, and hides the image's files", said)
            self.assertNotIn("/tmp", said)
            self.assertEqual(self.cluster.call(name).strip(), b"1")
            self.paste(folder, *re.findall(r"(?m)^  (\S.*)", said))
            self.assertNotIn("to keep files", self.deploy(folder))
            self.assertEqual(self.cluster.call(name).strip(), b"1")
            self.cluster.skep("function", "restart", name)
            self.assertEqual(self.cluster.call(name).strip(), b"2")

    def test_volumes_can_be_below_the_images_etc_and_usr(self) -> None:
        for isolation in ISOLATIONS:
            name = f"deep-{isolation}"
            folder = self.project(name, f"isolation: {isolation}", Cmd=["sh", "-c", "count /etc/own; count /usr/src/data"],
                                  Volumes={"/etc/own": {}, "/usr/src/data": {}})
            self.paste(folder, *re.findall(r"(?m)^  (\S.*)", self.deploy(folder)))
            self.deploy(folder)
            self.assertEqual(self.cluster.call(name).split(), [b"1", b"1"])
            self.paste(folder, "root: read-only")
            self.deploy(folder)
            self.assertEqual(self.cluster.call(name).split(), [b"2", b"2"])

    def test_a_job_needs_an_entry_point(self) -> None:
        self.fails(USAGE, "deploy", self.project("bare", ""), says=r"neither ENTRYPOINT nor CMD; name the program with command: \[")

    def test_references_in_a_secret_are_refused_and_named_without_values(self) -> None:
        write_files(self.top, {"env": "WORD=honeycomb\nURL=db://${WORD}@x # $WORD\nKEPT='${WORD}'\nHASH=$2b$abc\nBARE=\"$WORD\"\n"})
        folder = self.project("secretive", "secrets: [{name: settings, variables: yes}]", Cmd=["sh", "-c", "echo $URL"])
        commands = [client.skep("secret", "set", "settings", "--file", self.top / "env").stderr.decode() for client in (self.cluster, self.laptop)]
        for said in [*commands, self.fails(USAGE, "deploy", folder, says="skep secret set")]:
            self.assertIn("reference to another variable in URL, BARE;", said)
            self.assertNotRegex(said, "honeycomb|WORD|db:")
        self.cluster.skep("secret", "set", "settings", "--file", "-", input=b"URL='db://${WORD}@x'\n")
        self.deploy(folder)
        self.fails(USAGE, "secret", "set", "settings", "--file", self.top / "env", says="reference to another variable in URL, BARE;")
        self.assertEqual(self.cluster.call("secretive").strip(), b"db://${WORD}@x")

    def test_both_programs_advise_on_what_is_no_project(self) -> None:
        write_files(self.top / "other", {"votes/docker-compose.yml": "", "stack/compose.prod.yaml": "", "mine.yml": "services: {}\n", "APP.PY": "",
                                         "api/Dockerfile": "", "notes.txt": "", "good/skep.yaml": ""})
        compose = "does not read Compose files"
        cases = [("deploy", "votes", compose), ("deploy", "votes/docker-compose.yml", compose), ("deploy", "stack", compose), ("deploy", "mine.yml", compose),
                 ("init", "votes", compose), ("init", "mine.yml", compose), ("deploy", "APP.PY", "end in .py"), ("run", "APP.PY", "end in .py"),
                 ("deploy", "api/Dockerfile", "image: ./Dockerfile"), ("deploy", "api", "Dockerfile"), ("deploy", "notes.txt", "neither a directory"),
                 ("deploy", "good/skep.yaml", "name the directory")]
        for command, path, advice in cases:
            self.fails(USAGE, command, self.top / "other" / path, says=advice)
            self.assertIn(advice, self.laptop.skep(command, self.top / "other" / path, code=USAGE).stderr.decode())
        self.assertFalse((self.top / "other/votes/skep.yaml").exists())

    def test_init_takes_a_dockerfile_of_another_name(self) -> None:
        write_files(self.top / "named", {"Dockerfile.prod": "", "compose.yaml": ""})
        self.cluster.skep("init", self.top / "named/Dockerfile.prod")
        self.assertIn("image: ./Dockerfile.prod\n", (self.top / "named/skep.yaml").read_text())


if __name__ == "__main__":
    unittest.main()
