"""The application of one namespace: its functions and its secret, and what the cluster has acknowledged of them."""

import collections
import json
import pathlib
import shutil
import sys

from cluster import DENIED, DONE, USAGE
from laptop import CLIENT
from record import PATIENCE_SECONDS, eventually, expect, say

sys.path.insert(0, str(CLIENT))
import skep  # noqa: E402

NAMESPACES = ("red", "blue")
TICK_SECONDS = 5
# The retries outlast every disturbance, so no spawn may die.
COMMON = {"runtime": "python", "resources": "{cpu: 50m, memory: 128Mi}", "scaling": "{max: 2, concurrency: 4, idle: 10s}", "timeout": "2m",
          "retries": "{max: 100, backoff: 200ms, cap: 2s}", "limits": "{poison: 100}"}
HOOK = "[curl, -sS, --noproxy, '*', 'localhost:$PORT/%s']"
# None removes a common key.
FUNCTIONS = {
    "echo": {"secrets": "[word]"},
    "site": {"secrets": "[{name: word, env: WORD}]", "web": "{login: none}"},
    "stream": {},
    "job": {},
    "large": {"resources": "{cpu: 50m, memory: 256Mi}"},
    "tick": {"schedules": f"[{{name: often, cron: '@every {TICK_SECONDS}s', payload: '\"tick\"', catch_up: 100}}]"},
    "parent": {"calls": "[echo, job]"},
    "relay": {"calls": "[stream]"},
    "warm": {"secrets": "[word]", "snapshot": "memory", "scaling": "{max: 2, idle: 500ms}"},
    "engine": {"runtime": None, "handler": None, "server": "[/usr/bin/python3, engine.py]", "web": "{login: none, ready: /health}",
               "snapshot": "memory", "before_snapshot": HOOK % "sleep", "after_restore": HOOK % "wake", "startup_timeout": "3m",
               "scaling": "{max: 2, idle: 500ms}"},
    "store": {"volumes": "{/v: {shared: files}}"},
    "gpu": {"resources": "{cpu: 50m, memory: 128Mi, gpu: {count: 1}}"},
    "box": {"secrets": "[word]", "isolation": "cell", "sandbox": "{max: 10, idle: 30s}", "scaling": "{idle: 10s}"},
}

Deploy = collections.namedtuple("Deploy", "version revision")


def insist(cluster, *args, **options):
    """Repeats an idempotent command until the cluster acknowledges it, and returns its output."""
    def acknowledged():
        result = cluster.skep(*args, check=False, timeout=PATIENCE_SECONDS, **options)
        if result.returncode == DONE:
            return result
        said = f"skep {' '.join(map(str, args))}: {result.returncode}: {result.stderr.decode(errors='replace').strip()[-300:]}"
        assert result.returncode not in (USAGE, DENIED), said
        say(f"    again: {said}")
        return None

    return eventually(acknowledged, f"skep {' '.join(map(str, args))}").stdout


def rows(cluster, *args):
    """Cluster.rows, also during a disturbance."""
    answer = json.loads(insist(cluster, *args, "-o", "json"))
    return answer if isinstance(answer, list) else [answer]


def connect(cluster):
    return skep.Client(**json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text()))


class App:
    def __init__(self, cluster, namespace):
        self.cluster, self.namespace = cluster, namespace
        self.client = connect(cluster)
        self.versions = dict.fromkeys(FUNCTIONS, 0)  # the highest that was sent
        self.current, self.previous = {}, {}  # the acknowledged Deploy of each function
        self.secrets, self.secret = [], None  # all values that were sent, and the acknowledged one
        self.scheduled_ms = None

    def install(self):
        self.cluster.skep("namespace", "create", self.namespace)
        self.rotate_secret()
        for function in FUNCTIONS:
            self.accept(function, self.deploy(function, "--no-trial"))
        self.scheduled_ms = rows(self.cluster, "function", "history", self.name("tick"))[0]["time_ms"]

    def name(self, function):
        return f"{self.namespace}/{function}"

    def function(self, function, **options):
        return self.client.function(self.name(function), **options)

    def show(self, function):
        return rows(self.cluster, "function", "show", self.name(function))[0]

    def write_version(self, function, **settings):
        """Returns the directory of a function's next version."""
        self.versions[function] += 1
        folder = pathlib.Path(self.cluster.folder, "code", self.namespace, function)
        folder.mkdir(parents=True, exist_ok=True)
        for name in "handlers.py", "engine.py":
            shutil.copy(pathlib.Path(__file__).with_name(name), folder)
        (folder / "built.py").write_text(f"NAMESPACE, FUNCTION, VERSION = {(self.namespace, function, self.versions[function])!r}\n")
        manifest = {"name": self.name(function), "handler": f"handlers.py:{function}", **COMMON, **FUNCTIONS[function], **settings}
        (folder / "skep.yaml").write_text("".join(f"{key}: {value}\n" for key, value in manifest.items() if value))
        return folder

    def deploy(self, function, *options, **settings):
        revision = rows(self.cluster, "deploy", self.write_version(function, **settings), *options)[0]["revision"]
        return Deploy(self.versions[function], revision)

    def accept(self, function, deploy):
        """Notes that the cluster has acknowledged a deploy as the current one."""
        if function in self.current:
            self.previous[function] = self.current[function]
        self.current[function] = deploy

    def rotate_secret(self):
        self.secrets.append(f"secret {len(self.secrets)} of {self.namespace}")
        insist(self.cluster, "secret", "set", self.name("word"), "--file", "-", input=self.secrets[-1].encode())
        self.secret = self.secrets[-1]

    def verify(self, function, text, answer):
        """Returns the answer, which must come from this namespace's function and belong to this input."""
        expect([answer[key] for key in ("namespace", "function", "input")], [self.namespace, function, text], "the answer")
        assert 1 <= answer["version"] <= self.versions[function], f"a version that was never deployed: {answer}"
        assert "secrets" not in FUNCTIONS[function] or answer["secret"] in self.secrets, f"a secret that was never set here: {answer}"
        return answer
