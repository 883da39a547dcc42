"""A development cluster of its own in a temporary folder, for end-to-end tests.

    cluster = Cluster(schedulers=3, agents=2)
    cluster.start()
    cluster.skep("call", "hello", "--data", "you")
    cluster.stop()          # asserts that nothing is left; ClusterCase does it after each class

The test process becomes a subreaper, so that every daemon, cell and runner whose parent has gone is its child: what is
left at the end is found exactly, whatever else runs on the machine, and no zombie lies about. Nothing sleeps for a fixed
time: wait_for polls a condition until a deadline, and a handler that must still run during a step calls hold() of HOLD
until the test calls Cluster.release.

The environment: SKEP_BIN, the folder of the programs; SKEP_EXAMPLES, the folder of the examples, ready to deploy.
"""

import contextlib
import ctypes
import glob
import json
import os
import re
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections.abc import Callable
from typing import TypeVar

from disk import vault_of
from search_path import has_only_loopback, without_micromamba

Answer = TypeVar("Answer")

PR_SET_CHILD_SUBREAPER = 36
MNT_DETACH = 2
POLL_SECONDS = 0.03
POLL_SECONDS_MAX = 0.25
DEADLINE_SECONDS = 20
COMMAND_SECONDS = 60
START_TRIES = 3
# Longer than a busy machine stalls a leader, so that only the test causes elections.
STABLE_ELECTION_TIMEOUT = "2s"

DONE, FAILED, USAGE, UNREACHABLE, DENIED, UNKNOWN = 0, 1, 2, 3, 4, 5

# Of sanitizers and of CHECK.
BROKEN = re.compile(r"Sanitizer|runtime error:|: check failed: |event=fatal")

# For the code of a Python function: released(gate) is true after Cluster.release(function, gate), and hold(gate) blocks until then.
# The mark is an extended attribute of the code's directory, because an agent would remove an added file as damage.
HOLD = """
import os, time
def released(gate):
    fd = os.open(os.path.dirname(__file__), os.O_RDONLY)
    try:
        return f"user.release-{gate}" in os.listxattr(fd)
    finally:
        os.close(fd)
def hold(gate):
    print(f"holds {gate}.", flush=True)
    while not released(gate):
        time.sleep(0.02)
"""

BIN = os.environ.get("SKEP_BIN", "")
EXAMPLES = os.environ.get("SKEP_EXAMPLES", "")


def wait_for(condition: Callable[[], Answer], what: str, deadline: float = DEADLINE_SECONDS, pause: float | None = None) -> Answer:
    """Polls until the condition's answer is true and returns that answer; fails after `deadline` seconds. Most conditions start
    a process, so the pause between polls grows with the wait, unless `pause` fixes it."""
    begun = time.monotonic()
    while True:
        answer = condition()
        if answer:
            return answer
        waited = time.monotonic() - begun
        if waited > deadline:
            raise AssertionError(f"not within {deadline} s: {what}; last answer: {answer!r}")
        time.sleep(pause or min(max(POLL_SECONDS, waited / 10), POLL_SECONDS_MAX))


def sanitized() -> bool:
    """Whether the build has a sanitizer. A cell with a C runner, which `calls` needs, then gets no snapshot: the sanitizer takes the restorer's addresses."""
    with open(os.path.join(BIN, "skep"), "rb") as program:
        return re.search(rb"__[at]san_init", program.read()) is not None


def reserve_port(port=0):
    """Reserves a port of 127.0.0.1 until this process exits, and returns it. The socket is bound but does not listen: the
    kernel gives the port to no other socket as an ephemeral port, connections to it are refused, and a server that sets
    SO_REUSEADDR can listen on it, also after a restart."""
    with socket.socket() as s:
        s.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        s.bind(("127.0.0.1", port))
        port = s.getsockname()[1]
        s.detach()
    return port


def free_ports(count):
    """Unused ports of 127.0.0.1, reserved for this process's servers."""
    return [reserve_port() for _ in range(count)]


def numbers(text):
    """The `name value unit` lines of a tool."""
    return {parts[0]: float(parts[1]) for parts in map(str.split, text.splitlines()) if len(parts) == 3 and parts[0] != "#"}


# ---- Processes ----

# What this process started itself: subprocess collects those. All other children are orphans, ours to collect.
_own_lock = threading.Lock()
_own = set()


class _OwnProcess(subprocess.Popen):
    def __init__(self, *args, **options):
        with _own_lock:
            super().__init__(*args, **options)
            _own.add(self.pid)


# For every caller in this process: subprocess reports exit status 0 for a child that collect_orphans has reaped.
subprocess.Popen = _OwnProcess


def spawn(args, **options):
    """subprocess.Popen, with arguments of any type."""
    return subprocess.Popen([str(a) for a in args], **options)


def run(args, timeout=COMMAND_SECONDS, **options):
    """Runs a command to its end; the result has returncode, stdout and stderr as bytes. Killed and failed when it is late."""
    source = options.pop("input", None)
    options.setdefault("stdin", subprocess.PIPE if source is not None else subprocess.DEVNULL)
    process = spawn(args, stdout=subprocess.PIPE, stderr=subprocess.PIPE, **options)
    try:
        out, err = process.communicate(source, timeout)
    except subprocess.TimeoutExpired:
        process.kill()
        out, err = process.communicate()
        raise AssertionError(f"took over {timeout} s: {args}; it printed {out[-2000:]!r} and {err[-2000:]!r}") from None
    return subprocess.CompletedProcess(args, process.returncode, out, err)


def _stat(pid):
    """(state, parent, threads) of a process; None when it is gone."""
    try:
        with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as f:
            fields = f.read().rpartition(")")[2].split()
    except OSError:
        return None
    return fields[0], int(fields[1]), int(fields[17])


def pid_alive(pid):
    """A process of several threads is a zombie while the last of them still holds its ports and memory."""
    stat = _stat(pid)
    # A listing of /proc/PID/task can miss threads while others exit, so this reads num_threads.
    return stat is not None and (stat[0] not in "ZX" or stat[2] > 1)


def cmdline(pid):
    try:
        with open(f"/proc/{pid}/cmdline", "rb") as f:
            return f.read().replace(b"\0", b" ").decode(errors="replace").strip()
    except OSError:
        return ""


def _pids():
    return [int(name) for name in os.listdir("/proc") if name.isdigit()]


def _children():
    """This process's own children, whichever of its threads has them."""
    found = []
    for path in glob.glob("/proc/self/task/*/children"):
        with contextlib.suppress(OSError), open(path, encoding="ascii") as f:
            found += map(int, f.read().split())
    return found


def collect_orphans():
    """Reaps children that this process did not start."""
    with _own_lock:
        for pid in _children():
            if pid not in _own:
                with contextlib.suppress(ChildProcessError):
                    os.waitpid(pid, os.WNOHANG)


def descendants():
    """Living processes below this one, but not the commands a test is running right now."""
    parents = {}
    for pid in _pids():
        stat = _stat(pid)
        if stat is not None and stat[0] not in "ZX":
            parents[pid] = stat[1]
    found = []
    for pid in parents:
        at = pid
        while at in parents and at != os.getpid():
            at = parents[at]
        if at == os.getpid() and pid != os.getpid():
            found.append(pid)
    return found


# ---- Control groups ----


def cgroup_folders(names):
    """Folders under any controller that are named like one of the names."""
    names = set(names)
    found = []
    with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as f:
        roots = {line.split()[4] for line in f if " - cgroup" in line}
    for root in roots:
        for folder in glob.glob(f"{root}/**/skep/*/cells-*/*", recursive=True):
            if os.path.basename(folder) in names:
                found.append(folder)
    return sorted(set(found))


# ---- The cluster ----


class Cluster:
    def __init__(self, schedulers=3, agents=2, programs=BIN, parent=None, election_timeout=None, gvisor=True, pool=None, encrypted=True, without=None,
                 gpus=0):
        """programs: their directory; parent: of the cluster's directory, the temporary directory by default;
        election_timeout: of the schedulers, such as "2s", instead of the product's default;
        gvisor: whether agents look for gVisor, which takes seconds of CPU time at each of their starts, or the path of runsc;
        pool: the name of a node pool with the local provider;
        encrypted: whether the schedulers have a cluster key;
        without: what the kernel seems to lack, see without.c;
        gpus: the number of simulated GPUs of each agent."""
        self.pool, self.encrypted, self.without, self.gpus = pool, encrypted, without, gpus
        self.election_timeout, self.gvisor = election_timeout, gvisor
        self.schedulers, self.agents, self.programs = schedulers, agents, programs
        self.folder = tempfile.mkdtemp(prefix="skep-e2e.", dir=parent)
        self.data = os.path.join(self.folder, "data")
        self.contexts = os.path.join(self.folder, "config", "contexts.yaml")
        self.environ = {**os.environ, "SKEP_CONTEXTS": self.contexts}
        if has_only_loopback():
            self.environ["PATH"] = without_micromamba(os.environ["PATH"])
        self.stop_seconds = COMMAND_SECONDS  # deleting many GiB of layers takes longer
        self.instances_seen = set()
        self.programs_of = {}  # of daemons that are started from another folder
        self._collector_ends = threading.Event()
        self._collector = None

    # -- Starting and stopping --

    def supervise(self, needs_root):
        """Makes this process the parent of all orphans, and collects them."""
        if needs_root and os.geteuid() != 0:
            raise unittest.SkipTest("cells need root")
        if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) != 0:
            raise OSError(ctypes.get_errno(), "PR_SET_CHILD_SUBREAPER")
        self._collector = threading.Thread(target=self._collect, daemon=True)
        self._collector.start()

    def start(self, needs_root=True):
        """Returns what skep dev has printed."""
        self.supervise(needs_root)
        args = ["dev", "--schedulers", self.schedulers, "--agents", self.agents, "--data", self.data, "--detach"]
        args += ["--pool", self.pool] if self.pool else []
        args += ["--gpus", self.gpus] if self.gpus else []
        command = [os.environ["SKEP_WITHOUT"], self.without, "--"] if self.without else []
        command += [os.path.join(self.launcher(), "skep"), *args]
        for _ in range(START_TRIES):
            started = run(command, env=self.environ)
            # skep dev picks the schedulers' ports before they listen, so a parallel test can take a port in between.
            if b"address already in use" not in started.stderr.lower():
                break
        if started.returncode != DONE:
            raise AssertionError(f"skep dev: {started.stderr.decode()}\n{self.logs()}")
        return started.stdout.decode()

    def launcher(self):
        """The directory of the skep that starts the cluster. skep dev has no options for the daemons' configuration and runs the
        daemons beside its own executable, so scripts there add to each configuration before the daemon's first start."""
        lines = {}
        if self.election_timeout is not None:
            lines["skep-scheduler"] = f"raft: {{election_timeout: {self.election_timeout}}}"
        if not self.gvisor:
            lines["skep-agent"] = "gvisor: {enabled: off}"
        elif self.gvisor is not True:
            lines["skep-agent"] = f"gvisor: {{program: {self.gvisor}}}"
        edits = {name: f'grep -q ^{line.split()[0]} "$2" || echo {shlex.quote(line)} >>"$2"\n' for name, line in lines.items()}
        if not self.encrypted:
            edits["skep-scheduler"] = edits.get("skep-scheduler", "") + 'sed -i "s/^seal:.*/seal: {cluster_key: none}/" "$2"\n'
        if not edits:
            return self.programs
        programs, launcher = os.path.abspath(self.programs), os.path.join(self.folder, "launcher")
        os.mkdir(launcher)
        shutil.copy(os.path.join(programs, "skep"), launcher)
        for name in set(os.listdir(programs)) - {"skep", *edits}:
            os.symlink(os.path.join(programs, name), os.path.join(launcher, name))
        for name, edit in edits.items():
            with open(os.path.join(launcher, name), "w", encoding="utf-8") as f:
                f.write(f'#!/bin/sh\nif [ "$1" = --config ]; then\n{edit}fi\n'
                        f'exec {shlex.quote(os.path.join(programs, name))} "$@"\n')
            os.chmod(f.name, 0o755)
        return launcher

    def _collect(self):
        while not self._collector_ends.wait(POLL_SECONDS):
            collect_orphans()

    def stop(self):
        """Ends the cluster and asserts that it ends whole and leaves nothing."""
        self.note_instances()
        left = []
        try:
            left += self.broken()
            stopped = self.skep("dev", "stop", "--data", self.data, check=False, timeout=self.stop_seconds)
            if stopped.returncode != DONE:
                left.append(f"skep dev stop: {stopped.returncode}: {stopped.stderr.decode()}")
            left += self._left()
        finally:
            self.remove()
        if left:
            raise AssertionError("broken or left behind:\n  " + "\n  ".join(left))

    def _left(self):
        def ending():
            return not descendants()

        with contextlib.suppress(AssertionError):
            wait_for(ending, "all processes gone")
        left = [f"process {pid}: {cmdline(pid)}" for pid in descendants()]
        left += [f"process {pid}: {cmdline(pid)}" for pid in _pids() if self.data in cmdline(pid) and pid_alive(pid)]
        with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as f:
            left += [f"mount {line.strip()}" for line in f if self.folder in line]
        left += [f"cgroup {folder}" for folder in cgroup_folders(self.instances_seen)]
        if os.path.exists(self.data):
            left.append(f"folder {self.data}")
        return left

    def remove(self):
        """Kills and removes whatever there is, without asking."""
        self.note_instances()
        for _ in range(100):
            pids = set(descendants()) | {pid for pid in _pids() if self.folder in cmdline(pid) and pid_alive(pid)}
            pids.discard(os.getpid())
            if not pids:
                break
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
            collect_orphans()
            time.sleep(POLL_SECONDS)
        self._collector_ends.set()
        if self._collector is not None:
            self._collector.join()
        collect_orphans()
        for folder in cgroup_folders(self.instances_seen):
            with contextlib.suppress(OSError):
                os.rmdir(folder)
                os.rmdir(os.path.dirname(folder))
        with open("/proc/self/mountinfo", encoding="utf-8", errors="replace") as f:
            mounts = [line.split()[4] for line in f if self.folder in line.split()[4]]
        for mount in mounts:
            ctypes.CDLL(None).umount2(mount.encode(), MNT_DETACH)
        for folder, _, names in os.walk(self.folder):
            if "agent.lock" in names and (vault := vault_of(folder)) != folder:
                ctypes.CDLL(None).umount2(os.path.dirname(vault).encode(), MNT_DETACH)
                os.rmdir(os.path.dirname(vault))
        for folder, _, _ in os.walk(self.folder):
            with contextlib.suppress(OSError):
                os.chmod(folder, 0o700)
        shutil.rmtree(self.folder, ignore_errors=True)

    def note_instances(self):
        """Remembers the ids of all instances that the agents have folders or logs of."""
        for pattern in ("instances/*", "ended/*.log"):
            for path in glob.glob(f"{self.data}/*/data/{pattern}"):
                self.instances_seen.add(os.path.basename(path).removesuffix(".log"))

    # -- The command line --

    def skep(self, *args, check=True, timeout=COMMAND_SECONDS, **options):
        """Runs skep. check: it must succeed. The result has returncode, stdout and stderr."""
        options.setdefault("env", self.environ)
        result = run([os.path.join(self.programs, "skep"), *args], timeout=timeout, **options)
        if check and result.returncode != DONE:
            said = result.stderr if options.get("text") else result.stderr.decode()
            raise AssertionError(f"skep {' '.join(map(str, args))[:200]}: {result.returncode}: {said}")
        return result

    def start_skep(self, *args, **options):
        options.setdefault("env", self.environ)
        return spawn([os.path.join(self.programs, "skep"), *args], stdin=subprocess.DEVNULL, **options)

    def rows(self, *args, **options):
        """The records that skep ARGS -o json prints."""
        answer = json.loads(self.skep(*args, "-o", "json", **options).stdout)
        return answer if isinstance(answer, list) else [answer]

    def call(self, name, data=None, **options):
        return self.skep("call", name, *([] if data is None else ["--data", data]), **options).stdout

    def call_json(self, name, data=None, **options):
        return json.loads(self.skep("call", name, "-o", "json", *([] if data is None else ["--data", data]), **options).stdout)

    def deploy_example(self, name):
        return self.skep("deploy", "--no-trial", os.path.join(EXAMPLES, name))

    def deploy_python(self, name, code, **settings):
        """Deploys a Python function `handle` with these manifest lines: key=text, with _ for a dot's place none."""
        return self.deploy_files(name, {"main.py": code}, runtime="python", handler="main.py:handle", **settings)

    @contextlib.contextmanager
    def first_start_by_call(self, name):
        """A deploy of `name` with snapshot: memory inside starts no instance, so that the function's first call is certainly cold."""
        nodes = [node for node, row in self.nodes().items() if row["state"] not in ("cordoned", "draining")]
        for node in nodes:
            self.skep("node", "cordon", node)
        try:
            yield
            wait_for(lambda: b"taken after the first invocation" in self.skep("why", name).stdout, "the deploy gives up its start")
        finally:
            for node in nodes:
                self.skep("node", "uncordon", node)

    def deploy_files(self, name, files, check=True, trial=False, **settings):
        """Without `trial`, the deploy starts no trial instance, so that the test decides what starts the first one."""
        folder = os.path.join(self.folder, "code", name)
        shutil.rmtree(folder, ignore_errors=True)
        os.makedirs(folder)
        files = {"skep.yaml": "".join(f"{k}: {v}\n" for k, v in {"name": name, **settings}.items()), **files}
        for path, text in files.items():
            os.makedirs(os.path.dirname(os.path.join(folder, path)), exist_ok=True)
            with open(os.path.join(folder, path), "wb") as f:
                f.write(text if isinstance(text, bytes) else text.encode())
        return self.skep("deploy", folder, *([] if trial else ["--no-trial"]), check=check)

    def holding(self, function, gate):
        """How many times the logs of the function's instances show that a handler entered hold(gate)."""
        return self.skep("logs", function, check=False).stdout.count(f"holds {gate}.".encode())

    def vault(self, node):
        return vault_of(os.path.join(self.data, node, "data"))

    def code_folders(self, revision):
        """The unpacked copies of a revision's code on all nodes."""
        places = {place for data in glob.glob(f"{self.data}/*/data") for place in (data, vault_of(data))}
        return [path for place in places if os.path.isdir(path := f"{place}/code/{revision}")]

    def release(self, function, gate, revision=None):
        """Ends hold(gate), now and later, on the nodes that have the revision's code, by default the current one. No agent needs to run."""
        for code in self.code_folders(revision or self.rows("function", "show", function)[0]["revision"]):
            os.setxattr(code, f"user.release-{gate}", b"")

    def configure_raft(self, scheduler, entry):
        """Adds "key: value" to the section raft of a scheduler's configuration, for its next start."""
        with open(os.path.join(self.data, scheduler, "config.yaml"), "r+", encoding="utf-8") as f:
            text, found = re.subn(r"^raft: \{", f"raft: {{{entry}, ", f.read(), flags=re.M)
            f.seek(0)
            f.write(text if found else f"{text}raft: {{{entry}}}\n")

    def add_cluster_key(self, scheduler: str) -> None:
        """Gives a scheduler of a cluster that is not encrypted the key, for its next start."""
        with open(os.path.join(self.data, scheduler, "config.yaml"), "r+", encoding="utf-8") as f:
            text = f.read().replace("cluster_key: none", f"cluster_key: 'file:{self.data}/cluster.key'")
            f.seek(0)
            f.write(text)

    def context(self, name, folder, schedulers=("s1",)):
        """A contexts file with the certificate in the folder; returns the environment that uses it."""
        path = os.path.join(self.folder, f"{name}.yaml")
        addresses = ", ".join(f'"{self.address(s)}"' for s in schedulers)
        with open(path, "w", encoding="utf-8") as f:
            f.write(f"current: {name}\ncontexts:\n  - {{name: {name}, schedulers: [{addresses}], ca: {folder}/ca.crt, "
                    f"cert: {folder}/cert.pem, key: {folder}/key.pem}}\n")
        os.chmod(path, 0o600)
        return {**self.environ, "SKEP_CONTEXTS": path}

    def leave_enforce(self):
        """Sets the access mode off, which only an emergency user may."""
        self.skep("user", "emergency", self.rows("whoami")[0]["user"])
        self.skep("access", "emergency", "--reason", "a test")
        self.skep("access", "mode", "off")

    # -- Looking --

    def status(self):
        """The schedulers; none while nobody answers."""
        answer = self.skep("cluster", "status", "-o", "json", check=False)
        return json.loads(answer.stdout) if answer.returncode in (DONE, FAILED) else []

    def leader(self):
        """The leader's name, "" while there is none."""
        answer = self.skep("cluster", "status", "-o", "json", check=False)
        rows = json.loads(answer.stdout) if answer.returncode == DONE else []
        return next((row["name"] for row in rows if row["leader"]), "")

    def elected(self):
        """Waits for a leader and returns its name."""
        return wait_for(self.leader, "a leader")

    def followers(self):
        """The names of the initial schedulers that do not lead, all from one answer."""
        leader = self.elected()
        return [name for name in (f"s{i + 1}" for i in range(self.schedulers)) if name != leader]

    def transfer(self, to):
        """A transfer is given up after one election timeout, which a busy machine can take longer than."""
        def leads():
            return self.skep("cluster", "transfer", to, check=False).returncode == DONE or self.leader() == to

        wait_for(leads, f"a transfer to {to}")
        wait_for(lambda: self.leader() == to, f"{to} leads")

    def nodes(self):
        return {row["name"]: row for row in self.rows("node", "list")}

    def ps(self, function=None):
        return self.rows("ps", *([] if function is None else [function]))

    def cell_pid(self, node, instance):
        """The process of an instance's cell on a node."""
        with open(os.path.join(self.data, node, "data", "instances", instance, "cell.pid"), encoding="ascii") as f:
            return int(f.read().split()[0])

    def cells(self, node):
        """Processes of the cells of a node."""
        folder = os.path.join(self.data, node, "data") + "/"
        return [p for p in _pids() if "skep-cell" in cmdline(p) and folder in cmdline(p) and pid_alive(p)]

    def log(self, name):
        with open(os.path.join(self.data, name, "log"), encoding="utf-8", errors="replace") as f:
            return f.read()

    def logs(self, lines=15):
        """The last lines of every daemon's log, for failures."""
        text = ""
        for path in sorted(glob.glob(f"{self.data}/*/log")):
            with open(path, encoding="utf-8", errors="replace") as f:
                text += f"--- {path}\n" + "".join(f.readlines()[-lines:])
        return text

    def broken(self):
        """Lines by which a daemon tells of its own mistake."""
        found = []
        for path in glob.glob(f"{self.data}/*/log"):
            with open(path, encoding="utf-8", errors="replace") as f:
                text = f.read()
            for mark in BROKEN.finditer(text):
                found.append(f"{path}: {text[mark.start():mark.start() + 3000]}")
                break
        return found

    def metric(self, name, target=None, check=True):
        """The sum of a metric's samples at the scheduler that answers, or at the target. Without check: 0 when it cannot be asked."""
        text = self.skep("metrics", *([] if target is None else [target]), check=check).stdout.decode()
        values = re.findall(rf"^{re.escape(name)}(?:\{{[^}}]*\}})? ([0-9.e+]+)$", text, re.M)
        return sum(map(float, values))

    def metric_of(self, name, label, target=None):
        text = self.skep("metrics", *([] if target is None else [target])).stdout.decode()
        values = re.findall(rf"^{re.escape(name)}\{{{re.escape(label)}\}} ([0-9.e+]+)$", text, re.M)
        return sum(map(float, values))

    def address(self, scheduler):
        """HOST:PORT of a scheduler, from its configuration."""
        with open(os.path.join(self.data, scheduler, "config.yaml"), encoding="utf-8") as f:
            return re.search(r"^listen: \"?([^\"\n]*)", f.read(), re.M).group(1)

    # -- Breaking --

    def _state(self):
        with open(os.path.join(self.data, "dev.state"), encoding="ascii") as f:
            return [line.split() for line in f]

    def pid(self, name):
        return next(int(row[2]) for row in self._state() if row[1] == name)

    def kill(self, name, number=signal.SIGKILL):
        """Ends a daemon, waits until it has ended, and reserves its port for a restart."""
        pid, port = next((int(row[2]), int(row[4])) for row in self._state() if row[1] == name)
        os.kill(pid, number)
        wait_for(lambda: not pid_alive(pid), f"{name} ended")
        if port != 0:
            with contextlib.suppress(OSError):  # The test's own server may listen there by now.
                reserve_port(port)
        collect_orphans()

    def restart(self, name):
        """Starts a daemon that has ended from its configuration, known to skep dev stop."""
        rows = self._state()
        row = next(r for r in rows if r[1] == name)
        assert not pid_alive(int(row[2])) or _started(int(row[2])) != row[3], f"{name} is running: did the supervisor restart it?"
        row[2] = str(self.spawn_daemon(row[0], name))
        row[3] = _started(int(row[2]))
        with open(os.path.join(self.data, "dev.state"), "w", encoding="ascii") as f:
            f.writelines(" ".join(r) + "\n" for r in rows)

    def adopt(self, kind, name, pid, port=0):
        """Makes a further daemon known to skep dev stop."""
        with open(os.path.join(self.data, "dev.state"), "a", encoding="ascii") as f:
            f.write(f"{kind} {name} {pid} {_started(pid)} {port}\n")

    def join_scheduler(self, name, machine=None, config=""):
        """A scheduler joins with a token and runs, with further lines of configuration; it is not a member yet. Returns its address."""
        machine = machine or name
        folder, address = os.path.join(self.data, machine), f"127.0.0.1:{free_ports(1)[0]}"
        token = self.skep("ca", "token", "--role", "scheduler", "--name", name).stdout
        joined = run([os.path.join(self.programs, "skep-scheduler"), "join", "--token-file", "-", "--name", name, "--address", address,
                      "--data", os.path.join(folder, "data"), "--config-out", os.path.join(folder, "config.yaml"),
                      "--cluster-key", f"file:{self.data}/cluster.key"], input=token)
        assert joined.returncode == DONE, joined.stderr
        with open(os.path.join(folder, "config.yaml"), "a", encoding="utf-8") as f:
            f.write(config)
        self.adopt("scheduler", machine, self.spawn_daemon("scheduler", machine), address.rpartition(":")[2])
        return address

    def add_to_context(self, address, instead_of=None):
        """Gives skep a further scheduler's address. Commands may run meanwhile."""
        with open(self.contexts, encoding="utf-8") as f:
            text = f.read().replace(f"  - {instead_of}\n", "").replace("  schedulers:\n", f"  schedulers:\n  - {address}\n")
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", dir=self.folder, delete=False) as f:
            f.write(text)
        os.rename(f.name, self.contexts)

    def spawn_daemon(self, kind, name):
        """Starts a daemon from DATA/NAME/config.yaml; returns its process id."""
        folder = os.path.join(self.data, name)
        program = os.path.join(self.programs_of.get(name, self.programs), f"skep-{kind}")
        with open(os.path.join(folder, "log"), "ab") as log:
            process = spawn([program, "--config", os.path.join(folder, "config.yaml")],
                            stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True, env=self.environ)
        with _own_lock:
            _own.discard(process.pid)  # it lives on its own: collected as any orphan
            process.returncode = 0
        return process.pid


def _started(pid):
    with open(f"/proc/{pid}/stat", encoding="utf-8", errors="replace") as f:
        return f.read().rpartition(")")[2].split()[19]


class ClusterCase(unittest.TestCase):
    """Tests that share one cluster, which is stopped after the last of them. Only tests of replication, leader changes and
    membership need several schedulers. A test of failover sets ELECTION_TIMEOUT to None, for the product's default.
    A test that needs gVisor sets GVISOR."""

    SCHEDULERS, AGENTS, PROGRAMS = 1, 2, BIN
    ELECTION_TIMEOUT, GVISOR = STABLE_ELECTION_TIMEOUT, False
    POOL, ENCRYPTED, GPUS = None, True, 0
    cluster = None

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster(cls.SCHEDULERS, cls.AGENTS, cls.PROGRAMS, gvisor=cls.GVISOR, pool=cls.POOL, encrypted=cls.ENCRYPTED, gpus=cls.GPUS,
                              election_timeout=cls.ELECTION_TIMEOUT if cls.SCHEDULERS > 1 else None)
        cls.addClassCleanup(cls._clean)
        cls.cluster.start()
        cls.prepare()

    @classmethod
    def prepare(cls):
        """What a class's tests need beyond the cluster."""

    @classmethod
    def tearDownClass(cls):
        cluster, cls.cluster = cls.cluster, None
        cluster.stop()

    @classmethod
    def _clean(cls):
        if cls.cluster is not None:
            cls.cluster.remove()
            cls.cluster = None

    def run(self, result=None):
        """Shows the daemons' logs with a failure."""
        failures, errors = len(result.failures), len(result.errors)
        super().run(result)
        found = result.failures[failures:] + result.errors[errors:]
        if found and self.cluster is not None:
            # unittest prints tracebacks only at its end, which an excerpt of a long output can lack.
            print(f"\n{found[0][1]}\n{self.cluster.logs()}", file=sys.stderr)
        return result

    def fails(self, code, *args, says=None, **options):
        """Runs skep, which must end with this code and say something that matches. Returns what it said."""
        result = self.cluster.skep(*args, check=False, **options)
        error = result.stderr.decode(errors="replace")
        shown = f"skep {' '.join(map(str, args))[:200]}: {result.returncode}: {result.stdout[:200]!r} {error}"
        self.assertEqual(result.returncode, code, shown)
        if says is not None:
            self.assertRegex(error, says, shown)
        return error


class Caller:
    """Calls a function in a loop on a thread of its own and keeps what came of it. A call whose schedulers have all gone
    waits for one of them to come back, as long as its own timeout lets it."""

    def __init__(self, cluster, function, data, expect):
        self.cluster, self.function, self.data, self.expect = cluster, function, data, expect
        self.good, self.wrong, self.failed = 0, [], []
        self.last_good = 0.0
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _run(self):
        while not self._ends.is_set():
            try:
                result = self.cluster.skep("call", self.function, "--data", self.data, "--timeout", "30s", check=False)
            except AssertionError as late:
                self.failed.append((time.monotonic(), -1, str(late)))
                continue
            if result.returncode != DONE:
                self.failed.append((time.monotonic(), result.returncode, result.stderr.decode(errors="replace").strip()))
            elif result.stdout != self.expect:
                self.wrong.append(result.stdout)
            else:
                self.good += 1
                self.last_good = time.monotonic()

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._ends.set()
        self._thread.join()
