"""The work: a thread for each kind in each namespace. A disturbance may interrupt a request, but no answer may be wrong.

A kind is a method of Work that does one piece, and raises if its result is wrong."""

import dataclasses
import hashlib
import http.client
import itertools
import json
import random
import threading
from collections.abc import Callable

from app import skep
from applications import Office, Workshop
from builds import SETTINGS, Build
from cluster import DENIED, DONE, USAGE
from colleagues import Colleagues
from interruptions import INTERRUPTIONS, REQUEST_SECONDS, Interrupted
from models import Model
from record import PATIENCE_SECONDS, eventually, expect
from roots import WritableRoot
from runs import run_app
from saves import Saves
from web_apps import Site

# The pause after each piece, in seconds.
KINDS = {"call": 0.2, "cli_call": 2, "http": 0.2, "stream": 1, "spawn": 0.3, "delayed_spawn": 3, "retried_spawn": 3, "large_spawn": 20,
         "nested_call": 1, "nested_spawn": 3, "snapshot": 5, "volume": 1, "volume_spawn": 5, "sandbox": 6, "gpu": 2,
         "nested_stream": 2, "writable_root": 10, "saved_sandbox": 10, "steps_build": 25, "dockerfile_build": 25, "run": 30, "killed_run": 60,
         "server_snapshot": 8, "model": 45, "application": 10, "workshop": 30, "colleague": 20}
# These pause briefly and wait for no lease.
QUICK = ("call", "cli_call", "http", "stream", "spawn", "nested_call", "volume", "gpu")
STREAM_ITEMS = 20
LARGE_BYTES = 5 << 20  # more than one part of a payload
LARGE_KEPT_EVERY = 10


@dataclasses.dataclass
class Promise:
    """An acknowledged spawn."""
    invocation: skep.Invocation
    verify: Callable
    seen: str | None = None  # the digest of the output that was read first

    def redeem(self, seconds):
        try:
            output = self.invocation.result(timeout=seconds)
        except (skep.Failed, skep.Canceled, skep.Timeout, skep.Gone) as error:
            raise AssertionError(f"the acknowledged spawn {self.invocation.id} is lost: {error!r}") from None
        self.verify(output)
        digest = hashlib.sha256(output if isinstance(output, bytes) else json.dumps(output).encode()).hexdigest()
        self.seen = self.seen or digest
        expect(digest, self.seen, f"the outcome of {self.invocation.id} has changed")


class Work:
    def __init__(self, app, record):
        self.app, self.record = app, record
        self.sites = {function: Site(app.cluster, app.name(function)) for function in ("site", "engine")}
        self.promises = {}  # by invocation ID
        self.files = {}  # the acknowledged writes to the shared volume
        self.root, self.saves = WritableRoot(app), Saves(app)
        self.builds = {form: Build(app, form) for form in SETTINGS}
        self.weights, self.office, self.sandboxes, self.colleagues = Model(app), Office(app), Workshop(app), Colleagues(app)
        self._ends = threading.Event()
        self._threads = [threading.Thread(target=self._run, args=(kind,), daemon=True) for kind in KINDS]

    def start(self):
        self.root.install()
        self.saves.install()
        self.office.deploy("--no-trial")
        for thread in self._threads:
            thread.start()

    def stop(self):
        self._ends.set()
        eventually(lambda: not any(thread.is_alive() for thread in self._threads), "each request is answered")

    def progress(self, kinds):
        """Returns a function that lists the kinds without a success since now."""
        before = {name: self.record.done[name] for name in map(self.app.name, kinds)}
        return lambda: [name for name, count in before.items() if self.record.done[name] == count]

    def _run(self, kind):
        """Both namespaces use the same numbers, and so the same inputs, keys and file names."""
        for number in itertools.count():
            self.record.attempt(self.app.name(kind), self._piece, kind, number)
            if self._ends.wait(KINDS[kind]):
                return

    def _piece(self, kind, number):
        try:
            getattr(self, kind)(f"{kind}-{number}", number)
            self.record.succeed(self.app.name(kind))
        except INTERRUPTIONS as error:
            self.record.interrupt(self.app.name(kind), str(error) if isinstance(error, Interrupted) else type(error).__name__)

    def _call(self, function, text, request=None):
        return self.app.verify(function, text, self.app.function(function).call(request or text, timeout=REQUEST_SECONDS))

    def _spawn(self, function, text, request, verify=lambda answer: None, **options):
        invocation = self.app.function(function).spawn(request, key=text, **options)
        self.promises[invocation.id] = Promise(invocation, lambda answer: verify(self.app.verify(function, text, answer)))
        return self.promises[invocation.id]

    # -- The kinds --

    def call(self, text, _):
        return self._call("echo", text)

    def cli_call(self, text, _):
        """With a certificate, past the gateway."""
        result = self.app.cluster.skep("call", self.app.name("echo"), "--data", json.dumps(text), "--timeout", f"{REQUEST_SECONDS}s",
                                       check=False, timeout=PATIENCE_SECONDS)
        assert result.returncode >= DONE and result.returncode not in (USAGE, DENIED), result
        if result.returncode != DONE:
            raise Interrupted(f"exit code {result.returncode}")
        self.app.verify("echo", text, json.loads(result.stdout))

    def _post(self, function, text):
        try:
            response = self.sites[function].request("POST", "/", json.dumps(text))
        except (OSError, http.client.HTTPException) as error:
            raise Interrupted(type(error).__name__) from None
        if response.status in (502, 503, 504):
            raise Interrupted(f"status {response.status}")
        expect(response.status, 200, f"the status of {response.body!r:.300}")
        return self.app.verify(function, text, json.loads(response.body))

    def http(self, text, _):
        return self._post("site", text)

    def stream(self, text, _):
        count = 0
        for item in self.app.function("stream").stream({"text": text, "items": STREAM_ITEMS}, timeout=REQUEST_SECONDS):
            self.app.verify("stream", f"{text} {count}", item)
            count += 1
        expect(count, STREAM_ITEMS, "the items of a stream that ended without an error")

    def spawn(self, text, _):
        self._spawn("job", text, {"text": text, "seconds": 0.3, "failures": 0}).redeem(REQUEST_SECONDS)

    def delayed_spawn(self, text, _):
        """Only the final checks read these, so each disturbance meets some that are delayed and some that run."""
        self._spawn("job", text, {"text": text, "seconds": 3, "failures": 0}, delay=10)

    def retried_spawn(self, text, _):
        def verify(answer):
            assert answer["attempt"] > 2, answer

        self._spawn("job", text, {"text": text, "seconds": 0, "failures": 2}, verify).redeem(REQUEST_SECONDS)

    def large_spawn(self, text, number):
        """Most outputs are released once they are read, which keeps the disks and backups small."""
        def data():
            return hashlib.shake_128(text.encode()).digest(LARGE_BYTES)

        def verify(output):
            assert output == self.app.namespace.encode() + data()[::-1], f"{text} has a wrong output of {len(output)} bytes"

        invocation = self.app.function("large", output="bytes").spawn(data(), key=text)
        self.promises[invocation.id] = Promise(invocation, verify)
        self.promises[invocation.id].redeem(REQUEST_SECONDS)
        if number % LARGE_KEPT_EVERY:
            del self.promises[invocation.id]
            invocation.release()

    def nested_call(self, text, _):
        answer = self._call("parent", text, {"text": text, "children": 0})
        if "interrupted" in answer:
            raise Interrupted(f"child {answer['interrupted']}")
        self.app.verify("echo", text, answer["called"])

    def nested_spawn(self, text, _):
        def verify(answer):
            self.app.verify("echo", text, answer["called"])
            expect(len(answer["spawned"]), 3, "the children")
            for number, child in enumerate(answer["spawned"]):
                self.app.verify("job", f"{text} {number}", child)

        self._spawn("parent", text, {"text": text, "children": 3}, verify).redeem(REQUEST_SECONDS)

    def nested_stream(self, text, number):
        """Every other parent leaves its child's stream long before the end."""
        request, count = {"text": text, "items": 10**6 if number % 2 else STREAM_ITEMS, "leave_at": number % 2 * STREAM_ITEMS}, 0
        for item in self.app.function("relay").stream(request, timeout=REQUEST_SECONDS):
            if "interrupted" in self.app.verify("relay", text, item):
                raise Interrupted(f"child {item['interrupted']}")
            self.app.verify("stream", f"{text} {count}", item["item"])
            count += 1
        expect(count, STREAM_ITEMS, "the items of a nested stream that ended without an error")

    def _verify_memory(self, text, answer):
        table = hashlib.shake_128(self.app.namespace.encode()).digest(1 << 20)
        expect(answer["digest"], hashlib.sha256(table + text.encode()).hexdigest(), "the memory of the instance")
        if not answer["restored"]:
            raise Interrupted("cold start")

    def snapshot(self, text, _):
        self._verify_memory(text, self._call("warm", text))

    def server_snapshot(self, text, _):
        self._verify_memory(text, self._post("engine", text))

    def _write(self, name):
        """Returns a request that also reads an acknowledged file, and the check of its answer."""
        earlier = random.choice(list(self.files) or [None])
        request = {"write": name, "text": f"{name} of {self.app.namespace}", "read": earlier}

        def verify(answer):
            expect(answer["read"], self.files.get(earlier), f"the file {earlier}")
            self.files[name] = request["text"]

        return request, verify

    def volume(self, text, _):
        request, verify = self._write(text)
        verify(self._call("store", request["text"], request))

    def volume_spawn(self, text, _):
        """These attempts hold a lease."""
        request, verify = self._write(text)
        self._spawn("store", request["text"], request, verify).redeem(REQUEST_SECONDS)

    def sandbox(self, text, _):
        try:
            with self.app.function("box").sandbox(timeout="2m", wait=REQUEST_SECONDS) as box:
                box.write("/tmp/input", text)
                done = box.run("ls /tmp; cat /tmp/input; echo; cat /run/secrets/word; touch /tmp/used", timeout=REQUEST_SECONDS)
        except skep.Gone:
            raise Interrupted("Gone") from None
        if done.timed_out:
            raise Interrupted("timed out")
        assert done.code == 0 and done.stdout.decode() in [f"input\n{text}\n{secret}" for secret in self.app.secrets], done

    def gpu(self, text, _):
        devices = self._call("gpu", text)["devices"]
        assert devices.startswith("SIM-") and "," not in devices, devices

    def writable_root(self, text, _):
        self.root.piece(text)

    def saved_sandbox(self, text, _):
        self.saves.piece(text)

    def steps_build(self, text, number):
        self.builds["steps"].piece(text, number)

    def dockerfile_build(self, text, number):
        self.builds["dockerfile"].piece(text, number)

    def run(self, text, _):
        run_app(self.app, text, killed=False)

    def killed_run(self, text, _):
        run_app(self.app, text, killed=True)

    def model(self, text, number):
        self.weights.piece(text, number)

    def application(self, text, _):
        return self.office.piece(text)

    def workshop(self, text, _):
        self.sandboxes.piece(text)

    def colleague(self, text, _):
        self.colleagues.piece(text)


def await_progress(works, kinds):
    """Waits until each of these kinds has a further success in each namespace, or something is wrong."""
    waits = [work.progress(kinds) for work in works]

    def stalled():
        return [name for wait in waits for name in wait()]

    try:
        eventually(lambda: works[0].record.wrong or not stalled(), "work goes on")
    except AssertionError:
        raise AssertionError(f"no further success: {' '.join(stalled())}") from None
