"""Dockerfiles give the same images as with buildah, from each kind of client."""

import hashlib
import pathlib
import socket
import subprocess
import tempfile
import unittest

from buildah import MISSING, Buildah, busybox_files
from cluster import DONE, USAGE, ClusterCase
from debian_images import PATH, script, write_image
from laptop import Laptop
from projects import write_files

DOCKERFILES = pathlib.Path(__file__).with_name("dockerfiles")
SECONDS = 280
TOKEN = b"a token"
LIST = """cd "$1"; find . -mindepth 1 ! -path ./.skep-image -exec stat -c '%N %F %u:%g %a' {} +; find . -type f ! -path ./.skep-image -exec md5sum {} +"""
CONTEXT = {".dockerignore": "skep.yaml\nDockerfile\n.dockerignore\n*.log\n**/*.tmp\n./build/\n!build/keep/*.txt\n", "README.md": "read me\n",
           "private.txt": "private\n", "src/main.py": "main\n", "src/run.sh": "#!/bin/sh\necho ran\n", "src/lib/util.py": "util\n", "src/lib/x.tmp": "",
           "top.log": "", "data/deep.log": "", "data/two words.txt": "2\n", "data/gr\u00fc\u00df": "", "build/out.o": "", "build/keep/a.txt": "a\n"}


class Dockerfiles(ClusterCase):
    AGENTS = 1
    maxDiff = None

    @classmethod
    def prepare(cls) -> None:
        cls.top = pathlib.Path(cls.cluster.folder)
        cls.cluster.environ["XDG_CACHE_HOME"] = str(cls.top / "cache")
        cls.cluster.skep("setting", "set", "builder.disk", "256Mi")
        cls.buildah = Buildah(cls.top / "buildah")
        files = busybox_files() | {"usr/bin/list": script(LIST)}
        server = {"Env": [PATH, "GREETING=hello"], "User": "app", "WorkingDir": "/srv", "Entrypoint": ["httpd", "-f"], "Cmd": ["-p", "80"],
                  "ExposedPorts": {"80/tcp": {}}, "Shell": ["/bin/ash", "-c"]}
        for name, more, config in ("base", {}, {"Cmd": ["sh"]}), ("server", {"srv/index.html": "index\n"}, server):
            saved = write_image(cls.top / name, None, files | more, **config)
            cls.cluster.skep("image", "import", name, saved)
            if not MISSING:
                cls.buildah.load(name, saved)
        (cls.top / "token").write_bytes(TOKEN)
        cls.cluster.skep("secret", "set", "api_token", "--file", cls.top / "token")

    def project(self, name: str, dockerfile: str, manifest: str = "command: [cat, /result]\n") -> pathlib.Path:
        folder = pathlib.Path(tempfile.mkdtemp(dir=self.top))
        write_files(folder, CONTEXT | {"Dockerfile": dockerfile, "skep.yaml": f"name: {name}\nimage: ./Dockerfile\n{manifest}"})
        (folder / "data/empty").mkdir()
        for path, mode in ("private.txt", 0o600), ("src/run.sh", 0o775), ("data/empty", 0o700):
            (folder / path).chmod(mode)
        (folder / "latest").symlink_to("./src/lib")
        (folder / "data/zone").symlink_to("/usr/share/zone")
        return folder

    def deploy(self, folder: pathlib.Path, *options: str) -> str:
        return self.cluster.skep("deploy", folder, "--no-trial", "--verbose", *options, timeout=SECONDS).stderr.decode()

    def image(self, name: str) -> str:
        return self.cluster.rows("function", "show", name)[0]["image"]

    def compare(self, name: str, **args: str) -> None:
        if MISSING:
            self.skipTest(MISSING)
        text = (DOCKERFILES / f"{name}.Dockerfile").read_text()
        folder = self.project(name, text, "command: [cat, /result]\n" + f"build: {{args: {args}}}\n" * bool(args))
        self.buildah.build(name, folder, f"--secret=id=API_TOKEN,src={self.top}/token", *(f"--build-arg={key}={value}" for key, value in args.items()))
        root, config = self.buildah.run("mount", self.buildah.container(name)), self.buildah.config(name)
        expected = subprocess.check_output(["chroot", root, "/bin/list", "/"], env={"PATH": "/usr/sbin:/usr/bin"})
        self.deploy(folder)
        image = self.cluster.rows("image", "show", f"default/{self.image(name)}")[0]
        # An instance's root would also show Skep's mounts.
        write_files(folder, {"Dockerfile": f"FROM base\nRUN --mount=from={self.image(name)},target=/image list /image >/result\n"})
        self.deploy(folder)
        self.assertEqual(set(self.cluster.call(name).decode().splitlines()), set(expected.decode().splitlines()))
        self.assertEqual([image["entrypoint"], image["workdir"], image["user"], image["stop_signal"]],
                         [" ".join((config["Entrypoint"] or []) + (config["Cmd"] or [])), config["WorkingDir"], config["User"] or "root",
                          config.get("StopSignal", "SIGTERM")])
        for ours, theirs in ("env", "Env"), ("ports", "ExposedPorts"), ("volumes", "Volumes"):
            self.assertCountEqual(image[ours].split(" "), " ".join(config.get(theirs) or ()).split(" "))

    def test_stages_match_buildah(self) -> None:
        self.compare("stages")

    def test_arguments_match_buildah(self) -> None:
        self.compare("arguments", FLAVOR="spicy")

    def test_owners_match_buildah(self) -> None:
        self.compare("owners")

    def test_copies_from_the_context_match_buildah(self) -> None:
        self.compare("context")

    def test_caches_match_buildah(self) -> None:
        self.compare("caches")

    def test_bind_mounts_match_buildah(self) -> None:
        self.compare("binds")

    def test_secrets_match_buildah(self) -> None:
        self.compare("secrets")

    def test_heredocs_match_buildah(self) -> None:
        self.compare("heredocs")

    def test_settings_match_buildah(self) -> None:
        self.compare("settings")

    def test_deletions_and_moves_match_buildah(self) -> None:
        self.compare("changes")

    def test_remote_deploys_get_the_same_context_and_nothing_that_is_ignored(self) -> None:
        laptop, results = Laptop(tempfile.mkdtemp(dir=self.top)), []
        laptop.environ["SKEP_CONTEXTS"] = self.cluster.contexts
        large = "12345678\n" * (1 << 20)
        for name, client, options in ("local", self.cluster, []), ("remote", self.cluster, ["--remote"]), ("python", laptop, []):
            folder = self.project(name, f"FROM base\nCOPY . /{name}\nRUN list /{name} | sort >/result\n")
            write_files(folder, {"node_modules/a/index.js": "", "large": large})
            subprocess.run(["mkfifo", "build/keep/pipe", "src/pipe.tmp"], cwd=folder, check=True)  # No client can send these.
            client.skep("deploy", folder, "--no-trial", *options, timeout=SECONDS)
            results.append(self.cluster.call(name).decode())
        self.assertIn(f"{hashlib.md5(large.encode()).hexdigest()}  ./large", results[0])
        self.assertEqual(results[1], results[0])
        self.assertEqual(results[2], results[0])

    def test_a_subdirectory_is_the_context_with_its_own_rules(self) -> None:
        laptop = Laptop(tempfile.mkdtemp(dir=self.top))
        laptop.environ["SKEP_CONTEXTS"] = self.cluster.contexts
        for name, client, options in ("near", self.cluster, []), ("far", self.cluster, ["--remote"]), ("farther", laptop, []):
            folder, manifest = self.top / name, f"name: {name}\nimage: ./api/Dockerfile\n"
            write_files(folder, {"skep.yaml": manifest, ".dockerignore": "**/*.py\n", "top.txt": "", "api/.dockerignore": "Dockerfile\n.*\nlib/*.log\n",
                                 "api/go.mod": "", "api/lib/a.py": "", "api/lib/a.log": "",
                                 "api/Dockerfile": f"FROM base\nCOPY . /{name}\nCOPY go.mod /{name}/copy\nWORKDIR /{name}\nCMD find . -type f | sort\n"})
            self.fails(USAGE, "deploy", folder, says=r"go.mod: .* set build: \{context: ./api\}")
            write_files(folder, {"skep.yaml": manifest + "build: {context: ./api}\n"})
            subprocess.run(["mkfifo", "api/lib/pipe.log"], cwd=folder, check=True)  # No client can send it.
            client.skep("deploy", folder, "--no-trial", *options, timeout=SECONDS)
            self.assertEqual(self.cluster.call(name).split(), [b"./copy", b"./go.mod", b"./lib/a.py"])

    def test_a_manifests_step_copies_from_the_context(self) -> None:
        folder, manifest = self.top / "parts", "name: parts\nimage: ./Dockerfile\nbuild: {context: ./api, steps: [{copy: %s, to: /word}]}\n"
        write_files(folder, {"skep.yaml": manifest % "outer", "Dockerfile": "FROM base\nCMD cat /word\n", "outer": "", "api/inner": "inside"})
        self.fails(USAGE, "deploy", folder, says="copy: the context api has no outer")
        write_files(folder, {"skep.yaml": manifest % "inner"})
        for options in [], ["--remote"]:
            done = self.cluster.skep("deploy", folder, "--no-trial", *options, timeout=SECONDS)
            self.assertIn(b'COPY ["inner", "/word"]', done.stderr)
            self.assertEqual(self.cluster.call("parts"), b"inside")

    def test_each_client_takes_only_what_steps_read(self) -> None:
        laptop = Laptop(tempfile.mkdtemp(dir=self.top))
        laptop.environ["SKEP_CONTEXTS"] = self.cluster.contexts
        text = """FROM server
                  USER 0
                  ARG FILE=README.md
                  COPY $FILE latest */keep .git/HEAD $GREETING /to/
                  RUN --mount=source=uv.lock,target=/lock cp /lock /to/ && cd /to && find . -type f | sort >/result
                  """
        for name, client, options in ("own", self.cluster, []), ("sent", self.cluster, ["--remote"]), ("packed", laptop, []):
            folder = self.project(name, text.replace("/to", f"/{name}"), "command: [cat, /result]\nbuild: {args: {FILE: private.txt}}\n")
            write_files(folder, {".git/HEAD": "", "hello/a": "", "hello/__pycache__/a": "", "uv.lock": "", ".venv/a": "", "node_modules/a/b": "",
                                 ".dockerignore": "*.log\n**/*.tmp\n!.git\n!hello\n"})
            subprocess.run(["mkfifo", "pipe", "src/pipe", "node_modules/a/pipe"], cwd=folder, check=True)  # No client can list these.
            with socket.socket(socket.AF_UNIX) as listener:
                listener.bind(str(folder / "hello/s"))
            client.skep("deploy", folder, "--no-trial", *options, timeout=SECONDS)
            self.assertEqual(self.cluster.call(name).decode().split(), ["./HEAD", "./a", "./a.txt", "./lock", "./private.txt", "./util.py"], name)
            for source, reason in ("top.log", ".dockerignore:1 excludes it"), (".venv/a", "add the line !.venv to .dockerignore"):
                write_files(folder, {"Dockerfile": f"FROM base\nCOPY {source} /\n"})
                failing = {"code": USAGE} if client is laptop else {"check": False}
                self.assertIn(reason, client.skep("deploy", folder, *options, timeout=SECONDS, **failing).stderr.decode())

    def test_init_makes_a_server_whose_context_is_not_its_code(self) -> None:
        folder = self.top / "My Site"
        write_files(folder, {"Dockerfile": 'FROM server\nCOPY page cgi-bin/index.cgi\nEXPOSE 8080\nUSER 0\nRUN rm index.html && chmod +x cgi-bin/*\n'
                                           'CMD ["-p", "8080"]\n', "page": "#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'; pwd\n"})
        self.cluster.skep("init", folder)
        first = self.cluster.rows("deploy", folder, timeout=SECONDS)[0]["revision"]
        self.assertEqual(self.cluster.skep("exec", "my-site", "--", "ls", "/srv/cgi-bin").stdout, b"index.cgi\n")
        write_files(folder, {"notes.txt": "not copied"})
        self.assertEqual(self.cluster.rows("deploy", folder, timeout=SECONDS)[0]["revision"], first)
        listed = self.cluster.skep("deploy", folder, "--plan").stdout
        self.assertIn(b"page", listed.rpartition(b"(cached)")[2])
        self.assertNotIn(b"notes.txt", listed)

    def test_init_without_a_dockerfile_makes_a_handler_and_replaces_nothing(self) -> None:
        self.cluster.skep("init", self.top / "fresh", "--name", "greeter")
        self.assertNotEqual(self.cluster.skep("init", self.top / "fresh", check=False).returncode, DONE)
        self.deploy(self.top / "fresh")
        self.assertEqual(self.cluster.call("greeter", '"Ada"').strip(), b'"hello, Ada"')
        self.assertIn("isolated: yes", (self.top / "fresh/skep.yaml").read_text())

    def test_a_command_runs_the_files_of_the_target_stage(self) -> None:
        text = """FROM base AS wanted
                  WORKDIR /app
                  RUN --mount=type=secret,id=api_token,env=TOKEN printf '#!/bin/sh\\necho %s' ${#TOKEN} >made && chmod +x made
                  FROM missing"""
        self.deploy(self.project("target", text, "command: [./made]\nbuild: {target: wanted}\n"))
        self.assertEqual(int(self.cluster.call("target")), len(TOKEN))

    def test_a_heredoc_chooses_its_interpreter_and_a_volume_is_writable(self) -> None:
        """buildah cannot run such a heredoc in a chroot, and creates a volume's directory only in a container."""
        text = 'FROM server\nVOLUME /data\nRUN <<-EOF\n\t#!/usr/bin/awk -f\n\tBEGIN { print 6 * 7 >"/home/app/n" }\n\tEOF\n'
        self.deploy(self.project("awk", text, "command: [sh, -c, 'cp /home/app/n /data/ && cat /data/n']\n"))
        self.assertEqual(int(self.cluster.call("awk")), 42)

    def test_an_image_and_its_function_have_the_most_variables(self) -> None:
        saved = write_image(self.top / "many", None, busybox_files(), Env=[PATH, *(f"V_{i}=base" for i in range(190))])
        self.cluster.skep("image", "import", "many", saved)
        own = {f"V_OWN_{i}": "own" for i in range(64)}
        self.deploy(self.project("many", "FROM many\nENV V_LAST=1\nRUN env | grep -c ^V_ >/result\n",
                                 f"command: [sh, -c, 'cat /result; env | grep -c ^V_']\nenv: {own}\n"))
        self.assertEqual(self.cluster.call("many").split(), [b"191", b"255"])

    def test_an_unsupported_line_is_refused_before_the_first_step(self) -> None:
        said = self.fails(USAGE, "deploy", self.project("refused", "FROM base\nRUN echo first\nRUN --mount=type=ssh true\n"), says="Dockerfile:3: .*type=ssh")
        self.assertNotIn("first", said)


if __name__ == "__main__":
    unittest.main()
