"""A cluster of `skep dev` on the GPU host, used as a user would: through the CLI and the gateway."""

import json
import os
import shutil
import signal
import subprocess
import time
import urllib.parse
from pathlib import Path

COMMAND_SECONDS = 280
SNAPSHOT_ENDS = ("offered", "refused", "quarantined", "failed")


def wait_for(condition, what, seconds=60):
    deadline = time.monotonic() + seconds
    while not (answer := condition()):
        assert time.monotonic() < deadline, f"not within {seconds} s: {what}"
        time.sleep(0.1)  # lint: allow sleep-in-test: the pack has no tests/lib
    return answer


def timed(action):
    began = time.monotonic()
    return action(), time.monotonic() - began


class DevCluster:
    def __init__(self, programs, work, directories):
        """directories: those of the host that each function gets at the same path."""
        self.programs, self.data, self.code = programs, work / "cluster", work / "functions"
        self.directories = {f"host-{number}": str(path) for number, path in enumerate(directories)}
        self.environment = {**os.environ, "SKEP_CONTEXTS": str(work / "contexts.yaml"), "XDG_CACHE_HOME": str(work / "cache")}
        self.functions = []

    def run(self, *words, check=True, timeout=COMMAND_SECONDS, **options):
        done = subprocess.run([self.programs / "skep", *map(str, words)], env=self.environment, capture_output=True, text=True, errors="replace",
                              timeout=timeout, **options)
        assert done.returncode == 0 or not check, f"skep {' '.join(map(str, words[:2]))}: {done.stderr[-1500:]}"
        return done

    def rows(self, *words, **options):
        answer = json.loads(self.run(*words, "-o", "json", **options).stdout)
        return answer if isinstance(answer, list) else [answer]

    # ---- The cluster ----

    def start(self):
        """The agent has its default configuration, apart from the directories."""
        self.run("dev", "--data", self.data, "--restart", "--detach")
        offered = {name: {"path": path, "namespaces": ["*"]} for name, path in self.directories.items()}
        with open(self.data / "n1/config.yaml", "a", encoding="utf-8") as config:
            config.write(f"directories: {json.dumps(offered)}\n")
        self.restart_agent(signal.SIGTERM)
        self.wait_for_free_gpu()

    def stop(self):
        self.run("dev", "stop", "--data", self.data, check=False)
        shutil.rmtree(self.code, ignore_errors=True)

    def agent_pid(self):
        return next(row["pid"] for row in self.rows("dev", "status", "--data", self.data) if row["name"] == "n1")

    def restart_agent(self, number):
        """`skep dev --restart` starts the next agent."""
        def registrations():
            return (self.data / "n1/log").read_text(errors="replace").count("the node is ready")

        before = registrations()
        os.kill(self.agent_pid(), number)
        wait_for(lambda: registrations() > before and self.node()["state"] == "ready", "the new agent is ready")

    def node(self):
        return self.rows("node", "show", "n1")[0]

    def wait_for_free_gpu(self):
        def free_gpu():
            return next((gpu for gpu in self.node()["gpus"] if (gpu["health"], gpu["dirty"], gpu["used_by"]) == ("ok", "", "")), None)

        return wait_for(free_gpu, "the node offers a free GPU")

    def keep_logs(self, report):
        for daemon in "s1", "n1":
            if (self.data / daemon / "log").exists():
                shutil.copyfile(self.data / daemon / "log", report.path_of(f"{daemon}.log"))
        commands = [["node", "show", "n1"]]
        for name in self.functions:
            commands += [["why", name], ["ps", name], ["snapshot", "why", name], ["logs", name]]
        outputs = [self.run(*words, check=False) for words in commands]
        report.keep("skep.txt", "".join(f"$ skep {' '.join(words)}\n{done.stdout}{done.stderr}\n" for words, done in zip(commands, outputs)))

    # ---- Functions ----

    def deploy(self, name, keys, options=(), files=()):
        """keys: those of the manifest. The function gets one GPU and the host's directories."""
        directory = self.code / name
        directory.mkdir(parents=True, exist_ok=True)
        has_image = "image" in keys
        volumes = {path: {"directory": offer, "exec": True} for offer, path in self.directories.items() if has_image or not path.startswith("/usr/")}
        manifest = {**keys, "name": name, "volumes": {**volumes, **keys.get("volumes", {})}, "resources": {"gpu": {"count": 1}, **keys.get("resources", {})}}
        (directory / "skep.yaml").write_text(json.dumps(manifest))
        for file in files:
            shutil.copy(file, directory)
        if name not in self.functions:
            self.functions.append(name)
        self.run("deploy", *options, directory)

    def delete_functions(self):
        while self.functions:
            self.run("function", "delete", self.functions.pop(), "--yes", check=False)
        wait_for(lambda: not self.rows("ps"), "all instances have ended")

    def call(self, name, payload=None, *options):
        """Returns the decoded output, and the whole record of the call."""
        (record,) = self.rows("call", name, "--data", json.dumps(payload), *options)
        return json.loads(record["output"]), record

    def instances(self, name):
        return self.rows("ps", name)

    def scale_to_zero(self, name):
        self.run("function", "scale", name, "--min", 0)
        wait_for(lambda: not self.instances(name), f"{name} has no instance")

    def snapshot(self, name):
        """Waits until the node has made the function's snapshot, or has given up. Returns its row."""
        def ended():
            shown = self.run("snapshot", "show", name, "-o", "json", check=False)
            rows = json.loads(shown.stdout) if shown.returncode == 0 else []
            return next((row for row in (rows if isinstance(rows, list) else [rows]) if row["state"] in SNAPSHOT_ENDS), None)

        return wait_for(ended, f"the snapshot of {name} is made or refused", COMMAND_SECONDS)

    def first_process(self, name):
        """The host's PID of process 1 of the function's only instance."""
        (instance,) = self.instances(name)
        supervisor = int((self.data / "n1/data/instances" / instance["instance"] / "cell.pid").read_text().split()[0])
        children = Path(f"/proc/{supervisor}/task/{supervisor}/children").read_text().split()
        own_namespace = os.readlink("/proc/self/ns/pid")
        return next(int(child) for child in children if os.readlink(f"/proc/{child}/ns/pid") != own_namespace)

    def endpoint(self, name):
        """The gateway's port, and the headers of a request to the function."""
        url = urllib.parse.urlsplit(wait_for(lambda: self.rows("function", "show", name)[0].get("url"), f"{name} has a URL"))
        token = self.rows("token", "create", name, "--role", "invoker", "--in", f"default/{name}")[0]["token"]
        return url.port, {"Host": url.netloc, "Authorization": f"Bearer {token}"}
