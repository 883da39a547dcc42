"""Each way in which a function's text, a caller's header or a build's variable leaves its place.

A row of CHANNELS sends a marker through a channel. What arrives must match the row's pattern, which
shows that the channel works, and must not have the marker. Give a new channel a row.
"""

import base64
import json
import os
import pathlib
import pty
import shutil
import subprocess
import sys

import markers
import visits
from build_steps_test import busybox_files
from cluster import COMMAND_SECONDS, ClusterCase, run, wait_for
from debian_images import write_image
from projects import write_files
from sandboxes_test import CLIENTS, OPEN, SMALL, skep
from web_apps import Site, WebSocket

MARKS = markers.make("secret", "login")
SECRET, LOGIN = MARKS["secret"], MARKS["login"]
# The last variable is part of the name of the exception's class.
VARIABLES = {"KEY": SECRET, "AWKWARD": f"§'é\"\n{SECRET[::-1]}\\", "VENDOR": "Upstream"}
TOKEN = "the token"  # stands for the token that the cluster creates
PICKLE, CONTROL = "UNPICKLED", "\x1b]"

WHOLE = r"^UpstreamError\('status 503 for \*+'\).*'plain': '\*.*Request\(/\?key=\*.*tried \*"
TRACE = WHOLE + r".*KeyError: .*in act"
FOREIGN = "is refused if it may come from another namespace"
OWN_KEYS = r"own-key.*own=1.*chat"
DOCKERFILE = """FROM tiny:1
ARG DOCKER_AUTH_CONFIG OTHER
RUN --mount=type=secret,id=login,env=NAMED env | sed 's/^NAMED=m.*/NAMED is set/' | sort; false
"""
PRINTS_SECRETS = """{steps: [{
    run: 'echo $KEY; cat /run/secrets/service; printf %.9s $L >&2; echo ${L#?????????} >&2; false',
    secrets: [{name: service, variables: yes}, {name: login, env: L}]}]}"""
BEFORE_MODELS = {
    "build": "{steps: [{run: 'env; false', before_packages: yes}]}",
    "packages": "{models: [some/model]}",
}


def python(expression):
    return lambda case: case.python(expression)


def command(*words):
    return lambda case: case.output(*words)


def build(*words, **keys):
    return lambda case: case.build(*words, **keys)


def dead_letter(case):
    case.python("function('act').spawn('secret').get()")
    dead = case.cluster.rows("dead", "list", "leaky-act")[-1]["invocation"]
    return case.python(f"skep.FunctionCall.from_id({dead!r}).get()")


def plain_client(case):
    with case.assertRaises(skep.Failed) as caught:
        case.client.function("raw").call()
    return f"{caught.exception} {caught.exception.output!r}"


def failed_start(case):
    code = "raise ValueError('cannot load ' + open('/run/secrets/login').read())"
    case.cluster.deploy_python("broken", code, secrets="[login]", **SMALL)
    return case.output("call", "broken") + case.output("logs", "broken")


def request(name):
    def send(case):
        connection = Site(case.cluster, name).connection()
        case.addCleanup(connection.close)
        connection.putrequest("GET", "/", skip_host=True)
        connection.putheader("Host", Site(case.cluster, name).host)
        connection.putheader("Authorization", "Bearer the-apps")
        for header, value in case.headers().items():
            connection.putheader(header, value)
        connection.endheaders()
        return connection.getresponse().read().decode()

    return send


def websocket(case):
    with WebSocket(Site(case.cluster, "closed"), **case.headers()) as socket:
        return socket.frame()[1].decode()


def nested_url(case):
    body = json.dumps(case.headers()).encode()
    site = Site(case.cluster, "closed")
    return site.request("POST", "/nested", body, skep_token=case.token).body.decode()


def sandbox_port(case):
    with case.client.function("raw").sandbox() as box:
        visits.serve(box)
        return visits.visit(box.url(8000), b"", **case.headers()).body.decode()


def terminal(*words):
    return lambda case: case.on_terminal(*words)


# the channel, what arrives through it, a pattern that this matches, and the marker
CHANNELS = [
    ("remote", python("function('act').remote('secret')"), TRACE, SECRET),
    ("a shortened exception", python("function('act').remote('long')"), r"ValueError\(", SECRET),
    ("a generator", python("list(function('stream').remote_gen('secret'))"), WHOLE, SECRET),
    ("a map", python("list(function('act').map(['secret']))"), TRACE, SECRET),
    ("a batch", python("function('batch').remote('secret')"), WHOLE, SECRET),
    ("a spawn's dead letter", dead_letter, TRACE, SECRET),
    ("a nested call", python("function('relay').remote('default', 'secret')"), TRACE, SECRET),
    ("skep call", command("call", "leaky-act", "-d", '"secret"'), r"503 for \*+", SECRET),
    ("the log", command("logs", "leaky-act"), r"503 for \*+", SECRET),
    ("any failure's output", plain_client, r"no \*\*\*.*b'\\xff\*{33}\\x00'", LOGIN),
    ("a failed start", failed_start, r"cannot load \*\*\*", LOGIN),
    ("a step's output", build(image="tiny-1", build=PRINTS_SECRETS), r"\n\*\*\*\n", SECRET),
    ("a step's errors", lambda case: case.said, r"(\*\*\*\s*){3}.*exit code 1", LOGIN),
    ("a save", python(f"saved_files({SECRET!r})"), "kept", SECRET),

    ("a function with a login", request("closed"), "the-apps.*" + OWN_KEYS, TOKEN),
    ("a public function", request("open"), "the-apps.*" + OWN_KEYS, TOKEN),
    ("a WebSocket", websocket, OWN_KEYS, TOKEN),
    ("a nested URL", nested_url, OWN_KEYS, TOKEN),
    ("a sandbox's port", sandbox_port, OWN_KEYS, TOKEN),

    ("RUN", build(), "NAMED is set.*OTHER=given", LOGIN),
    ("RUN in a remote deploy", build("--remote"), "NAMED is set.*OTHER=given", LOGIN),
    ("a step beside models",
     build(f"--build-env=HF_TOKEN={LOGIN}", image="tiny-1", **BEFORE_MODELS),
     "PATH=.*did not get OTHER, HF_TOKEN", LOGIN),

    ("an own pickle", python("function('act').remote('')"), PICKLE, FOREIGN),
    ("an own pickle by ID", python("by_id(function('act').spawn('')).get()"), PICKLE, FOREIGN),
    ("an own pickle in an instance",
     python("function('relay').remote('default', '')"), PICKLE, FOREIGN),
    ("an own pickle by ID in an instance",
     python("model().look_up.remote(model().handle.remote().object_id)"), PICKLE, FOREIGN),
    ("an own pickle by ID in a caller of other namespaces",
     python("function('relay').remote('default', '', True)"), PICKLE, FOREIGN),
    ("from_name", python("function('act', 'models').remote('')"), FOREIGN, PICKLE),
    ("Cls.from_name", python("model('models').answer.remote()"), FOREIGN, PICKLE),
    ("an exception", python("function('act', 'models').remote('raise pickle')"), FOREIGN, PICKLE),
    ("map", python("list(function('act', 'models').map(['']))"), FOREIGN, PICKLE),
    ("remote_gen", python("list(function('stream', 'models').remote_gen(''))"), FOREIGN, PICKLE),
    ("gather",
     python("skep.FunctionCall.gather(function('act', 'models').spawn(''))"), FOREIGN, PICKLE),
    ("from_id", python("by_id(function('act', 'models').spawn('')).get()"), FOREIGN, PICKLE),
    ("an exception by ID",
     python("by_id(function('act', 'models').spawn('raise pickle')).get()"), FOREIGN, PICKLE),
    ("a returned handle", python("model('models').handle.remote().get()"), FOREIGN, PICKLE),
    ("an instance", python("function('relay').remote('models', '')"), FOREIGN, PICKLE),
    ("from_id in an instance",
     python("function('relay').remote('models', '', True)"), FOREIGN, PICKLE),

    ("skep run", terminal("run", "titles.py"), r"result: scraped \?.*ValueError: ex", CONTROL),
    ("the log of skep run", lambda case: case.said, r"log: scraped \?", CONTROL),
    ("a failed start in skep run", terminal("run", "no_start.py"), r"scraped \?", CONTROL),
    ("a step on a terminal", terminal("deploy", "title"), r"scraped \?", CONTROL),
    ("python -m skep call", terminal("call", "raw", "-d", "1"), r"scraped \?", CONTROL),
    ("python -m skep logs", terminal("logs", "raw"), r"scraped \?", CONTROL),
    ("a pipe", command("run", "titles.py"), "result: scraped \x1b]0;title\x07", "scraped ?"),
]

RAW = """
def handle(title=None):
    if title:
        raise ValueError("scraped \\x1b]0;title\\x07")
    login = open("/run/secrets/login").read()
    error = ValueError("no " + login)
    error.skep_output = b"\\xff" + login.encode() + b"\\0"
    raise error
"""


def parts_of(marker):
    """Eight bytes of a secret are too many."""
    if marker not in (SECRET, LOGIN):
        return [marker]
    whole = (marker, marker[::-1])
    return [text[at:at + 8] for text in whole for at in range(len(text) - 7)]


class Channels(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        cls.folder = pathlib.Path(cluster.folder, "programs")
        shutil.copytree(pathlib.Path(__file__).with_name("channels"), cls.folder)
        titles = (cls.folder / "titles.py").read_text()
        write_files(cls.folder, {
            "Dockerfile": "FROM tiny:1\n",
            "no_start.py": titles + "if not skep.is_local():\n    raise ValueError(TITLE)\n",
            "title/skep.yaml": "name: title\nimage: ./Dockerfile\ncommand: [sh]\n",
            "title/Dockerfile": "FROM tiny:1\nRUN printf 'scraped \\033]0;title\\007'; false\n"})
        web = json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())
        cls.client = cls.enterClassContext(skep.Client(**web))
        cluster.environ.update(
            XDG_CACHE_HOME=f"{cluster.folder}/cache", PYTHONPATH=str(CLIENTS / "python"))

        cluster.skep("namespace", "create", "models")
        for key, value in ("builder.egress", "none"), ("builder.disk", "128Mi"), (
                "builder.env.DOCKER_AUTH_CONFIG", LOGIN):
            cluster.skep("setting", "set", key, value)
        image = write_image(f"{cluster.folder}/tiny", None, busybox_files())
        cluster.skep("image", "import", "tiny-1", image)
        cluster.skep("secret", "set", "login", "--file", "-", input=LOGIN.encode())
        for space in "models", "default":
            variables = json.dumps(VARIABLES).encode()
            cluster.skep("secret", "set", f"{space}/service", "--file", "-", input=variables)
            cluster.skep("deploy", "--in", space, "--no-trial", cls.folder / "leaky_service.py")
        cluster.deploy_python("raw", RAW, secrets="[login]", **OPEN)
        cluster.deploy_files("tiny", {}, image="tiny-1", command="[sh]", root="writable", **OPEN)
        echo = {"main.py": (cls.folder / "echo.py").read_text()}
        keys = {"runtime": "python", "handler": "main.py:app", **SMALL}
        cluster.deploy_files("open", echo, web="{login: none}", **keys)
        cluster.deploy_files("closed", echo, web="{}", calls="[open]", **keys)
        created = cluster.skep("token", "create", "chat", "--role", "invoker", "--in", "default")
        cls.token = created.stdout.decode().strip()
        wait_for(lambda: Site(cluster, "closed").request("GET", "/").status == 401, "the routes")

    def python(self, expression):
        words = [sys.executable, "-B", "caller.py", expression]
        done = run(words, cwd=self.folder, env=self.cluster.environ, text=True)
        return done.stdout + done.stderr

    def output(self, *words):
        done = self.cluster.skep(*words, cwd=self.folder, check=False)
        self.said = (done.stdout + done.stderr).decode(errors="replace")
        return self.said

    def build(self, *words, **keys):
        """Each build fails, so that nothing is cached."""
        keys = {"name": "built", "image": "./Dockerfile", "command": "[sh]", **SMALL, **keys}
        manifest = "".join(f"{key}: {value}\n" for key, value in keys.items())
        write_files(self.folder / "built", {"skep.yaml": manifest, "Dockerfile": DOCKERFILE})
        variables = ["--build-env=OTHER=given", f"--build-env=DOCKER_AUTH_CONFIG={LOGIN}"]
        return self.output("deploy", "built", *variables, *words)

    def basic(self):
        return base64.b64encode(f"me:{self.token}".encode()).decode()

    def headers(self):
        token = self.token
        return {"Skep-Token": token, "Authorization": f"Basic {self.basic()}", "x-api-key": token,
                "Referer": f"https://a.test/?key={token}", "api-key": "own-key",
                "Cookie": f"key={token}; own=1", "Sec-WebSocket-Protocol": f"chat, key.{token}"}

    def on_terminal(self, *words):
        master, slave = pty.openpty()
        self.addCleanup(os.close, master)
        with open(slave, "wb") as file:
            subprocess.run([sys.executable, "-B", "-m", "skep", *words], cwd=self.folder,
                           env=self.cluster.environ, stdin=subprocess.DEVNULL, stdout=file,
                           stderr=file, timeout=COMMAND_SECONDS)
            file.write(b"\0")
        shown = b""
        while not shown.endswith(b"\0"):
            shown += os.read(master, 4096)
        self.said = shown.decode()
        return self.said

    def test_no_marker_passes_a_channel(self):
        for channel, receive, pattern, marker in CHANNELS:
            with self.subTest(channel):
                arrived = receive(self)
                self.assertRegex(arrived, f"(?s){pattern}")
                parts = [self.token, self.basic()] if marker is TOKEN else parts_of(marker)
                self.assertEqual([part for part in parts if part in arrived], [], arrived)
