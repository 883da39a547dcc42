"""Clusters on one machine, founded and grown as the documentation says, all of which lose their power at once.

    Machine(folder, "joined", draw).found()
    machine.change()            the next step of its growth, in the background; the power may fail in the middle of it
    machine.power_fails(what)   -> machine.power_back()

Everything lies below one folder; each daemon has FOLDER/NAME/ with config.yaml, log and data. All addresses are of the loopback
interface, and known from the beginning, so that clients need not learn any.
"""

import json
import os
import shutil
import signal
import threading

from cluster import BIN, BROKEN, DONE, _own, _own_lock, collect_orphans, pid_alive, run, spawn, wait_for

SCHEDULERS_MAX = 6
PORT = 7400
UIDS = 65536
BACK_SECONDS = 120
BACKUPS_KEPT = 2


def pause(seconds):
    """Lets things happen; nothing is concluded from the time."""
    threading.Event().wait(seconds)


class Daemon:
    def __init__(self, machine, kind, name, folder=None):
        self.machine, self.kind, self.name = machine, kind, name
        self.folder = folder or os.path.join(machine.folder, name)
        self.config = os.path.join(self.folder, "config.yaml")
        self.data = os.path.join(self.folder, "data")
        self.pid = 0
        os.makedirs(self.data, exist_ok=True)

    def start(self):
        with open(os.path.join(self.folder, "log"), "ab") as log:
            process = spawn([os.path.join(BIN, f"skep-{self.kind}"), "--config", self.config], stdout=log, stderr=log,
                            start_new_session=True)
        with _own_lock:
            _own.discard(process.pid)  # collected as any orphan
            process.returncode = 0
        self.pid = process.pid

    def alive(self):
        return self.pid != 0 and pid_alive(self.pid)

    def kill(self):
        if self.alive():
            os.kill(self.pid, signal.SIGKILL)
            wait_for(lambda: not self.alive(), f"{self.name} ended")

    def log(self):
        with open(os.path.join(self.folder, "log"), encoding="utf-8", errors="replace") as f:
            return f.read()


class Machine:
    def __init__(self, folder, kind, draw):
        self.folder, self.kind, self.draw = folder, kind, draw
        self.contexts = os.path.join(folder, "contexts.yaml")
        self.backups = os.path.join(folder, "backups")
        self.key = os.path.join(folder, "cluster.key")
        self.daemons = {}  # that have power
        self.founders = []
        self.steps = []  # of its growth, that are still to come
        self._change = None
        self._failed = None
        self._lock = threading.RLock()  # of daemons, and of whether there is power
        self._power = True
        os.makedirs(self.backups)

    # -- The command line --

    def skep(self, *args, check=True, timeout=60, **options):
        result = run([os.path.join(BIN, "skep"), *args], timeout=timeout, env={**os.environ, "SKEP_CONTEXTS": self.contexts}, **options)
        if check and result.returncode != DONE:
            raise AssertionError(f"skep {' '.join(map(str, args))[:200]}: {result.returncode}: {result.stderr.decode()}")
        return result

    def insist(self, *args, enough=()):
        """Gives a command until it has succeeded or says that it need not be done."""
        def done():
            result = self.skep(*args, check=False, timeout=BACK_SECONDS)
            said = result.stderr.decode(errors="replace")
            return result if result.returncode == DONE or any(text in said for text in enough) else print(f"      {' '.join(args[:3])}: {said.strip()}", flush=True)

        return wait_for(done, f"skep {' '.join(args)}", BACK_SECONDS)

    def rows(self, *args):
        answer = self.skep(*args, "-o", "json", check=False, timeout=30)
        return json.loads(answer.stdout) if answer.returncode == DONE else []

    def leader(self):
        return next((row["name"] for row in self.rows("cluster", "status") if row["leader"]), None)

    # -- Founding --

    def found(self):
        getattr(self, f"_found_{self.kind}")()
        self.founders = [d for d in self.daemons.values() if d.kind == "scheduler"]
        wait_for(lambda: len([n for n in self.rows("node", "list") if n["state"] == "ready"]) == 2, "two nodes are ready", BACK_SECONDS)

    def _found_dev(self):
        """`skep dev`; its daemons are started again by their configurations."""
        data = os.path.join(self.folder, "dev")
        self.skep("dev", "--schedulers", "3", "--agents", "2", "--data", data, "--detach", "--walls-not-needed",
                  "cgroup_memory,cgroup_swap,cgroup_cpu,cgroup_pids,cgroup_io", timeout=200)
        with open(os.path.join(data, "supervisor", "pid"), encoding="ascii") as f:
            os.kill(int(f.read().split()[0]), signal.SIGTERM)  # It would outlive the daemons.
        self.key = os.path.join(data, "cluster.key")
        with open(os.path.join(data, "dev.state"), encoding="ascii") as f:
            for kind, name, pid, *_ in map(str.split, f):
                self.daemons[name] = Daemon(self, kind, name, os.path.join(data, name))
                self.daemons[name].pid = int(pid)
                if kind == "scheduler":
                    self._settle(self.daemons[name])

    def _found_together(self, count=3):
        """`count` schedulers with the same list of peers; agents join by a token."""
        ca, user = os.path.join(self.folder, "ca"), os.path.join(self.folder, "user")
        self.skep("ca", "init", "--cluster", "site", "--dir", ca)
        self.skep("key", "create", self.key)
        self.skep("ca", "issue", "user", "ops", "--cluster", "site", "--dir", ca, "--out", user)
        addresses = ", ".join(f'"{self.address(f"s{i + 1}")}"' for i in range(SCHEDULERS_MAX))
        with open(self.contexts, "w", encoding="ascii") as f:
            f.write(f"current: site\ncontexts:\n  - {{name: site, schedulers: [{addresses}], ca: {user}/ca.crt, cert: {user}/cert.pem, "
                    f"key: {user}/key.pem}}\n")
        os.chmod(self.contexts, 0o600)
        names = [f"s{i + 1}" for i in range(count)]
        peers = "".join(f'  - {{id: {name}, address: "{self.address(name)}"}}\n' for name in names)
        for name in names:
            d = self.daemons[name] = Daemon(self, "scheduler", name)
            self.skep("ca", "issue", "scheduler", name, "--cluster", "site", "--dir", ca, "--out", d.folder)
            with open(d.config, "w", encoding="ascii") as f:
                f.write(f"cluster: site\nid: {name}\nlisten: {self.address(name)}\ndata: {d.data}\nca: {d.folder}/ca.crt\ncert: {d.folder}/cert.pem\n"
                        f"key: {d.folder}/key.pem\nca_key: {ca}/ca.key\nseal: {{cluster_key: \"file:{self.key}\"}}\n"
                        f"access: {{mode: off}}\npeers:\n{peers}")
            self._settle(d)
            d.start()
        wait_for(self.leader, "a leader", BACK_SECONDS)
        for number in range(2):
            self._agent_joins(f"n{number + 1}", number)

    def _found_joined(self):
        """One founds; two join and are added."""
        self._found_together(1)
        self.steps = [lambda: self._joins("s2"), lambda: self._joins("s3")]

    def _found_replaced(self):
        """Three found; each is replaced in its turn: by another one, or by itself with an empty disk."""
        self._found_together(3)
        first, second, third = self.draw.sample(["s1", "s2", "s3"], 3)
        self.steps = [lambda: self._joins("s4"), lambda: self._leaves(first), lambda: self._returns(second),
                      lambda: self._joins("s5"), lambda: self._leaves(third), lambda: self._returns("s4")]

    def address(self, name):
        return f"127.0.0.1:{PORT + int(name[1:])}"

    def _settle(self, daemon):
        """What a scheduler's configuration has beyond its identity."""
        with open(daemon.config, "a", encoding="ascii") as f:
            f.write(f'raft: {{ballast: 0B}}\nbackup: {{every: 2s, keep: {BACKUPS_KEPT}, to: "file:{self.backups}"}}\n')

    def _token(self, role, name):
        return self.skep("ca", "token", "--role", role, "--name", name).stdout

    def _join(self, kind, daemon, *options):
        done = run([os.path.join(BIN, f"skep-{kind}"), "join", "--token-file", "-", "--name", daemon.name, "--data", daemon.data, "--config-out",
                    daemon.config, *options], input=self._token(kind, daemon.name))
        if done.returncode != DONE:
            raise AssertionError(f"skep-{kind} join: {done.stderr.decode()}")

    def _agent_joins(self, name, number):
        d = Daemon(self, "agent", name)
        self._join("agent", d)
        with open(d.config, "a", encoding="ascii") as f:
            f.write(f"capacity: {{cpu: 1, memory: 512Mi}}\ncells: {{cgroup: off, uids: {{first: {2000000000 + number * UIDS}}}}}\n")
        self.daemons[name] = d
        d.start()

    # -- Growing --

    def change(self):
        """Begins the next step, if there is one."""
        if not self.steps:
            return
        step = self.steps.pop(0)

        def do():
            try:
                step()
            except BaseException as why:  # pylint: disable=broad-except
                self._failed = why

        self._change = threading.Thread(target=do, daemon=True)
        self._change.start()

    def changed(self):
        """Waits for the end of the step."""
        if self._change is not None:
            self._change.join()
            self._change = None
        if self._failed is not None:
            raise self._failed

    def _runs(self, daemon):
        """The daemon is one of the cluster's from now on: it runs while there is power."""
        with self._lock:
            self.daemons[daemon.name] = daemon
            if self._power and not daemon.alive():
                daemon.start()

    def _gone(self, name):
        with self._lock:
            daemon = self.daemons.pop(name)
        daemon.kill()
        return daemon

    def _joins(self, name):
        d = Daemon(self, "scheduler", name)

        def joined():
            try:
                self._join("scheduler", d, "--address", self.address(name), "--cluster-key", f"file:{self.key}")
                return True
            except AssertionError as why:
                print(f"      {why}".strip(), flush=True)
                return False

        wait_for(joined, f"{name} has joined", BACK_SECONDS)
        self._settle(d)
        self._runs(d)
        self._added(name)
        print(f"      {name} was added", flush=True)

    def _added(self, name):
        self.insist("cluster", "add", name, "--address", self.address(name))
        wait_for(lambda: [r for r in self.rows("cluster", "status") if r["name"] == name and r["role"] == "voter"], f"{name} votes", BACK_SECONDS)

    def _leaves(self, name):
        self.insist("cluster", "remove", name, "--yes", enough=[f"no scheduler is named {name}"])
        print(f"      {name} was removed", flush=True)
        return self._gone(name)

    def _returns(self, name):
        """Its disk is lost: it is removed, and comes back empty."""
        d = self._leaves(name)
        wiped = run([os.path.join(BIN, "skep-scheduler"), "wipe", "--config", d.config, "--yes"])
        if wiped.returncode != DONE:
            raise AssertionError(f"wipe {name}: {wiped.stderr.decode()}")
        self._runs(d)
        self._added(name)
        print(f"      {name} was added again", flush=True)

    # -- Power --

    def power_fails(self, what):
        """Kills, in any order: "all" that is not of the clients; "daemons", whose instances live on; or "schedulers"."""
        with self._lock:
            self._power = False
            daemons = [d for d in self.daemons.values() if what != "schedulers" or d.kind == "scheduler"]
            pids = [d.pid for d in daemons]
            if what == "all":
                with _own_lock:
                    pids = [int(name) for name in os.listdir("/proc") if name.isdigit() and int(name) not in {os.getpid(), *_own}]
            self.draw.shuffle(pids)
            for pid in pids:
                try:
                    os.kill(pid, signal.SIGKILL)
                except ProcessLookupError:
                    pass
            wait_for(lambda: not any(d.alive() for d in daemons), "all have ended")
            collect_orphans()

    def power_back(self):
        """Starts what does not run, in any order."""
        with self._lock:
            dead = [d for d in self.daemons.values() if not d.alive()]
            self.draw.shuffle(dead)
            for daemon in dead:
                daemon.start()
                pause(self.draw.choice([0, 0, 0.05, 0.3]))  # machines do not start together
            self._power = True

    def disks_lost(self):
        """All schedulers' disks are lost, and the founders' configurations found the cluster anew."""
        for daemon in list(self.daemons.values()):
            if daemon.kind == "scheduler":
                shutil.rmtree(daemon.data)
                del self.daemons[daemon.name]
        for daemon in self.founders:
            shutil.rmtree(daemon.data, ignore_errors=True)
            os.makedirs(daemon.data)
            self.daemons[daemon.name] = daemon

    def stored(self):
        return {name for name in os.listdir(self.backups) if name.endswith(".skepbackup") and not name.startswith(".")}

    # -- Looking --

    def ended(self):
        """Daemons that have ended by themselves."""
        with self._lock:
            return [d.name for d in self.daemons.values() if not d.alive()] if self._power else []

    def broken(self):
        """Lines by which a daemon tells of its own mistake."""
        return [f"{d.name}: {line}" for d in self.daemons.values() for line in d.log().splitlines() if BROKEN.search(line)]

    def logs(self, lines=25):
        return "".join(f"--- {d.name}\n" + "\n".join(d.log().splitlines()[-lines:]) + "\n" for d in self.daemons.values())
