"""How each system deploys the apps. Import this module only in the namespaces of measure.py, whose end kills all processes.

A system has the methods that its groups in table.py need:

    serve(kind)            a Target with one running instance; kind is embed, batch, echo or tokens
    at_zero(snapshot)      scales the model to zero, with room for INSTANCES; returns a function that gives its Target
    all_instances()        a Target that has INSTANCES instances of the model under load
    editable()             a Target, its directory, and a function that publishes an edit
    negate(), map_over()   a function that calls through the system's client
    settle()               under load, waits until the system has stopped adding instances
    clear()                removes all instances
"""

import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

import numpy
import work
from load import Target, Connection, ready, wait_for

HERE = Path(__file__).resolve().parent
INSTANCES = 4
APPS = {"embed": "Embed", "batch": "Embed", "echo": "Echo", "tokens": "Echo"}


def run(*command, **options):
    done = subprocess.run(list(map(str, command)), capture_output=True, text=True, **options)
    sys.stderr.write(done.stderr)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, command[:2]))}: {done.stderr.strip()[-300:]}")
    return done.stdout


def of_processes(name):
    """Yields a file of /proc for each process of this PID namespace, except the benchmark's own."""
    for pid in os.listdir("/proc"):
        if pid.isdecimal() and int(pid) not in (1, os.getpid()):
            with contextlib.suppress(OSError):
                yield int(pid), Path("/proc", pid, name).read_text(errors="replace")


def project(name, model=None):
    """A new copy of the apps, with the model beside the code."""
    shutil.rmtree(name, ignore_errors=True)
    shutil.copytree(HERE / "apps", name)
    if model:
        shutil.copytree(model, Path(name, "model"), copy_function=os.link, ignore=shutil.ignore_patterns(".*"))
    return Path(name).resolve()


class Skep:
    """The manifests have only the keys that a row needs. For starts and memory, `scaling` gives Skep as many instances as Ray Serve has."""

    HANDLERS = {"embed": "on_skep.py:Embed.one", "batch": "on_skep.py:Embed.batch", "echo": "on_fastapi.py:app", "map": "on_skep.py:echo"}
    PACKAGES = {"onnx": ["fastapi", "numpy", "onnxruntime", "tokenizers", "uvloop"], "torch": ["sentence-transformers"]}

    def __init__(self, plan):
        self.plan, self.name, self.keys, self.port = plan, None, None, None
        self.names = (f"f{number}" for number in itertools.count())
        # The packages come from uv's cache, which the peers' installation has filled.
        os.environ.update(SKEP_CONTEXTS=f"{Path.cwd()}/contexts.yaml", UV_OFFLINE="1", PIP_CONFIG_FILE=os.devnull, PIP_CONSTRAINT=f"{HERE}/{plan.model}.txt")
        sys.path.append(str(HERE.parents[2] / "clients/python"))
        run("skep", "dev", "--data", Path.cwd() / "dev", "--detach")

    def close(self):
        run("skep", "dev", "stop", "--data", Path.cwd() / "dev")

    def wait_for_zero(self):
        wait_for(lambda: "i-" not in run("skep", "ps"), "the end of all instances", 0.1)

    def settle(self):
        seen = {}

        def is_steady():
            states = tuple(sorted(re.findall(r"(?m)^(i-\S+) +\S+ +\S+ +(\S+)", run("skep", "ps"))))
            since = seen.setdefault(states, time.monotonic())
            return all(state == "ready" for _, state in states) and time.monotonic() - since >= (0 if self.plan.smoke else 3)

        wait_for(is_steady, "the end of the scale-out", 0.5)

    def clear(self):
        name, self.name, self.keys = self.name, None, None
        if name:
            for command in ("why", name), ("logs", name), ("function", "delete", "--yes", name):
                subprocess.run(["skep", *command])  # The first two are for the log. All fail after a refused deploy.
            self.wait_for_zero()

    def deploy(self, kind, **keys):
        """Replaces the function, unless it has these keys already."""
        keys = {"runtime": "python", "handler": self.HANDLERS.get(kind, f"on_skep.py:{kind}"), "env": self.plan.environment, **keys}
        if kind not in ("tokens", "map"):
            keys["packages"] = {"python": self.PACKAGES[self.plan.model]}
        if keys != self.keys:
            self.clear()
            self.name = next(self.names)
            folder, lock = project(self.name, APPS.get(kind) == "Embed" and self.plan.weights), Path(self.plan.venv, "requirements.lock")
            (folder / "skep.yaml").write_text("".join(f"{key}: {json.dumps(value)}\n" for key, value in {"name": self.name, **keys}.items()))
            if "packages" in keys and lock.exists():
                shutil.copy(lock, folder)
            url = re.search(r"url: http://.*?:(\d+)", run("skep", "deploy", folder))
            if "packages" in keys:
                shutil.copy(folder / lock.name, lock)
            self.keys, self.port = keys, url and int(url[1])
        return Target(self.port, f"/{kind}", f"{self.name}.localhost")

    def serve(self, kind):
        return self.deploy(kind, web={"login": "none"}, **({"batch": {"max": work.BATCH_MAX}} if kind == "batch" else {}))

    def at_zero(self, snapshot):
        target = self.deploy("embed", web={"login": "none"}, scaling={"max": INSTANCES, "idle": "500ms"}, **({"snapshot": "memory"} if snapshot else {}))
        if snapshot:
            wait_for(lambda: "offered" in run("skep", "snapshot", "list", self.name), "a snapshot", 0.2)
        self.wait_for_zero()
        time.sleep(0.3)  # lint: allow sleep-in-test: a start on an idle node is what is measured
        return lambda: target

    def all_instances(self):
        target = self.at_zero(snapshot=True)()
        run("skep", "function", "scale", self.name, "--min", INSTANCES)
        return target

    def editable(self):
        return self.deploy("embed", web={"login": "none"}), self.name, lambda: run("skep", "deploy", self.name)

    def negate(self):
        import skep

        self.deploy("array")
        return skep.function(self.name, arrays=True).call

    def map_over(self):
        import skep

        self.deploy("map")
        return lambda texts: list(skep.function(self.name).map({"text": text} for text in texts))


class Server:
    """A program without autoscaling: its start from zero is the start of its process."""

    def __init__(self, plan):
        self.folder, self.ports = project("app", plan.weights), itertools.count(9000)
        self.process = self.running = self.port = None

    def close(self):
        self.clear()

    def settle(self):
        """The number of processes is fixed."""

    def clear(self):
        if self.process:
            for pid, _ in of_processes("stat"):  # The namespace has only the server's processes, and some have their own sessions.
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            self.process.wait()
        self.process = self.running = None

    def serve(self, kind, *options):
        if self.running != (APPS[kind], options):
            self.clear()
            self.port, self.running = next(self.ports), (APPS[kind], options)
            self.process = subprocess.Popen([*self.command(APPS[kind]), "--host", "127.0.0.1", "--port", str(self.port), *options], cwd=self.folder,
                                            env={**os.environ, "APP": APPS[kind]})
        return Target(self.port, f"/{kind}")

    def at_zero(self, snapshot):
        self.clear()
        return lambda: self.serve("embed")


class Uvicorn(Server):
    def command(self, app):
        return "uvicorn on_fastapi:app --loop uvloop --http httptools --no-access-log --timeout-keep-alive 60".split()

    def editable(self):
        return self.serve("embed", "--reload"), self.folder, lambda: None

    def negate(self):
        connection = Connection(ready(self.serve("echo"))._replace(path="/array"))
        return lambda array: work.unpack(connection.post(work.pack(array)))


class BentoML(Server):
    def command(self, app):
        return ["bentoml", "serve", f"on_bentoml:{app}"]

    def serve(self, kind):
        return super().serve(kind)._replace(listed=kind == "batch")

    def negate(self):
        import bentoml

        client, path = bentoml.SyncHTTPClient(f"http://127.0.0.1:{ready(self.serve('echo')).port}"), Path("/dev/shm/in.npy")

        def call(array):
            numpy.save(path, array)
            return numpy.load(client.array(path))

        return call


class RayCore:
    """Calls go to an actor, which like a warm instance needs no scheduling."""

    def __init__(self, plan):
        self.folder, self.actor = project("app", plan.weights), None
        os.environ.update(PYTHONPATH=str(self.folder), RAY_worker_niceness="0")  # By default, workers would yield to the clients.
        import ray

        self.ray = ray
        ray.init(include_dashboard=False, log_to_driver=False, object_store_memory=1 << 30, _temp_dir="/dev/shm/ray")

    def close(self):
        """Ray's shutdown is slow, and it leaves nothing outside the namespaces."""

    def clear(self):
        self.actor = None

    def the_actor(self):
        class Actor:
            def echo(self, text):
                return work.answer(text)

            def array(self, values):
                return -values

        self.actor = self.actor or self.ray.remote(enable_task_events=False)(Actor).remote()
        return self.actor

    def negate(self):
        method = self.the_actor().array
        return lambda array: self.ray.get(method.remote(array))

    def map_over(self):
        method = self.the_actor().echo
        return lambda texts: self.ray.get([method.remote(text) for text in texts])


class RayServe(RayCore):
    """With HAProxy and the throughput mode of its guide to performance, and an autoscaler without delays."""

    OPTIONS = {"THROUGHPUT_OPTIMIZED": 1, "ENABLE_HA_PROXY": 1, "HAPROXY_NBTHREAD": 1, "HAPROXY_METRICS_ENABLED": 0,
               "DIRECT_INGRESS_MIN_DRAINING_PERIOD_S": 0, "REPLICA_AUTOSCALING_METRIC_PUSH_INTERVAL_S": 0.2, "HANDLE_AUTOSCALING_METRIC_PUSH_INTERVAL_S": 0.2,
               "PROXY_READY_CHECK_TIMEOUT_S": 60, "PROXY_HEALTH_CHECK_TIMEOUT_S": 60,  # for a busy machine
               "HAPROXY_SERVER_STATE_BASE": "/dev/shm",  # instead of /tmp, where the files would stay
               **{f"HAPROXY_{key}": f"/dev/shm/{key.lower()}"
                  for key in ("CONFIG_FILE_LOC", "SOCKET_PATH", "SERVER_STATE_FILE", "EXPORTER_SOCKET_PATH", "METRICS_SOCKET_PATH")}}
    LOGGING = {"enable_access_log": False, "log_level": "WARNING"}
    FAST_PATH = "x-request-timeout-seconds: 0\r\nx-request-disconnect-disabled: ?1\r\n"

    def __init__(self, plan):
        os.environ.update({f"RAY_SERVE_{key}": str(value) for key, value in self.OPTIONS.items()})
        super().__init__(plan)
        import on_ray
        from ray import serve

        self.apps, self.api, self.running, self.handle = on_ray, serve, None, None
        serve.start(logging_config=self.LOGGING)

    def clear(self):
        if self.running:
            self.api.delete("default")
        self.running = None

    def settle(self):
        """In the rows for rates, the number of replicas is fixed."""

    def publish(self):
        app, arguments, options = self.running
        deployment = self.api.deployment(getattr(self.apps, app), ray_actor_options={"num_cpus": 0.25}, logging_config=self.LOGGING,
                                         graceful_shutdown_wait_loop_s=0.1, **options)
        self.handle = self.api.run(deployment.bind(*arguments), logging_config=self.LOGGING)

    def deploy(self, kind, *arguments, **options):
        if self.running != (APPS[kind], arguments, options):
            self.clear()
            self.running = APPS[kind], arguments, options
            self.publish()
            time.sleep(1)  # lint: allow sleep-in-test: at first, HAProxy sends requests through a slower proxy
        return Target(8000, f"/{kind}", headers=self.FAST_PATH)

    def serve(self, kind):
        return self.deploy(kind, max_ongoing_requests=1000)

    def all_instances(self):
        """Each replica has one thread for the model, which leaves more CPU to the replicas that are starting."""
        return self.deploy("embed", 1, max_ongoing_requests=5, autoscaling_config={
            "min_replicas": 0, "max_replicas": INSTANCES, "upscale_delay_s": 0, "downscale_delay_s": 600, "metrics_interval_s": 0.2, "look_back_period_s": 0.5})

    def at_zero(self, snapshot):
        self.clear()
        target = self.all_instances()
        assert not any(deployment.replica_states for deployment in self.api.status().applications["default"].deployments.values())
        return lambda: target

    def editable(self):
        return self.serve("embed"), self.folder, self.publish

    def negate(self):
        import uvloop

        async def call(array):
            return await self.handle.array.options(_by_reference=True).remote(array)

        self.serve("echo")
        loop = uvloop.new_event_loop()  # In throughput mode, a handle needs a running loop.
        return lambda array: loop.run_until_complete(call(array))


SYSTEMS = {"skep": Skep, "uvicorn": Uvicorn, "ray-serve": RayServe, "ray-core": RayCore, "bentoml": BentoML}
