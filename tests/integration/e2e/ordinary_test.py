"""skep dev as somebody who is not root: it runs, says what is weaker, and leaves nothing, whether it started or not."""

import contextlib
import ctypes
import os
import shutil
import signal
import subprocess
import unittest

from cluster import BIN, DENIED, DONE, EXAMPLES, FAILED, STABLE_ELECTION_TIMEOUT, Cluster, cmdline, pid_alive, run, spawn, wait_for

WITHOUT = os.environ["SKEP_WITHOUT"]
USER = 61234  # nobody's
AS_USER = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups"]
WEAKER = ("skep: resource limits are weaker here: memory is limited only per process, CPU time is not limited; "
          "for full limits, egress and writable roots run skep dev --sudo")


def setUpModule():
    if os.geteuid() != 0:
        raise unittest.SkipTest("becoming somebody else needs root")
    if subprocess.run([*AS_USER, "unshare", "--user", "true"], check=False).returncode != 0:
        raise unittest.SkipTest("ordinary users may not make user namespaces here")


class UsersCluster(Cluster):
    """Of a user with a home folder of its own, from which all that skep makes must have gone in the end."""

    def __init__(self, schedulers=1, agents=1):
        super().__init__(schedulers, agents, election_timeout=STABLE_ELECTION_TIMEOUT if schedulers > 1 else None)
        self.home = os.path.join(self.folder, "home")
        os.chmod(self.folder, 0o755)
        os.mkdir(self.home, 0o700)
        os.chown(self.home, USER, USER)
        self.data = os.path.join(self.home, ".local/state/skep/dev")
        self.contexts = os.path.join(self.home, ".config/skep/contexts.yaml")
        self.environ = {"PATH": os.environ["PATH"], "HOME": self.home}

    def skep(self, *args, check=True, before=(), after=(), programs=None, **options):
        """before: what root runs skep under; after: what the user does."""
        command = [*before, *AS_USER, *after, os.path.join(programs or self.programs, "skep"), *args]
        result = run(command, env=self.environ, cwd="/", **options)
        if check and result.returncode != DONE:
            raise AssertionError(f"{command}: {result.returncode}: {result.stderr.decode()}")
        return result

    def programs_with(self, agent):
        """A folder with skep, and a shell script in the place of its agent."""
        folder = os.path.join(self.folder, "bin")
        os.makedirs(folder)
        shutil.copy(os.path.join(BIN, "skep"), folder)
        os.symlink(os.path.join(BIN, "skep-scheduler"), os.path.join(folder, "skep-scheduler"))
        path = os.path.join(folder, "skep-agent")
        with open(path, "w", encoding="utf-8") as f:
            f.write(f'#!/bin/sh\nagent={BIN}/skep-agent\ncase "$1" in walls | stop-instances) exec $agent "$@";; esac\n{agent}\n')
        os.chmod(path, 0o755)
        return folder

    def at_home(self):
        """Everything in the home folder but the two that belong to all programs."""
        found = [os.path.join(folder, name) for folder, folders, files in os.walk(self.home) for name in folders + files]
        return [path for path in found if os.path.relpath(path, self.home) not in (".local", ".local/state", ".config")]

    def processes(self):
        return [cmdline(int(pid)) for pid in os.listdir("/proc")
                if pid.isdigit() and self.home in cmdline(int(pid)) and pid_alive(int(pid))]


class Runs(unittest.TestCase):
    SCHEDULERS, AGENTS = 3, 2

    @classmethod
    def setUpClass(cls):
        cls.cluster = cluster = UsersCluster(cls.SCHEDULERS, cls.AGENTS)
        cls.addClassCleanup(cluster.remove)
        cls.started = cluster.skep("dev", "--schedulers", cls.SCHEDULERS, "--agents", cls.AGENTS, "--gpus", 1, "--detach",
                                   programs=cluster.launcher())

    def test_it_says_in_one_line_what_is_weaker(self):
        self.assertRegex(self.started.stdout.decode(), r"\A3 schedulers and 2 agents run; context dev is the current one\n"
                         r"to call the function hello over HTTPS:\n  curl .*\ndashboard: .*\n\Z")
        self.assertEqual(self.started.stderr.decode().splitlines(), [WEAKER])

    def test_functions_answer(self):
        self.cluster.deploy_python("shout", "def handle(p):\n    return p.upper()\n")
        self.assertEqual(self.cluster.skep("call", "shout", "--data", "bee").stdout, b"BEE")
        hello = os.path.join(EXAMPLES, "hello")
        with open(os.path.join(hello, "hello"), "rb") as program:
            if b"__asan_init" in program.read():
                return  # A sanitizer reserves more memory than a process may have here.
        self.cluster.skep("deploy", hello)
        self.assertEqual(self.cluster.skep("call", "hello", "--data", "bee").stdout, b"hello, bee\n")

    def test_functions_start_from_memory(self):
        cluster = self.cluster
        cluster.deploy_python("quick", "def handle(p):\n    return p\n", snapshot="memory", scaling="{idle: 1s}")
        cluster.call("quick", "1")
        wait_for(lambda: b"offered" in cluster.skep("snapshot", "list", "quick").stdout, "a snapshot")
        wait_for(lambda: not cluster.ps("quick"), "the first instance has gone")
        self.assertIn(cluster.call_json("quick", "2")["origin"], ("restored", "standby"))

    def test_a_share_of_a_gpu_can_be_tried(self):
        self.cluster.deploy_python("part", "import os\ndef handle(p):\n    return os.environ['SKEP_GPU_SHARE'].encode()\n",
                                   resources="{cpu: 100m, gpu: {share: 250m}}")
        self.assertEqual(self.cluster.call("part"), b"0.25")

    def test_its_nodes_pass_their_isolation_checks(self):
        self.cluster.skep("isolation", "run")
        for row in self.cluster.rows("isolation", "status"):
            self.assertEqual((row["checks"], row["node_state"]), ("held", "ready"), row)

    def test_what_needs_root_says_so(self):
        cluster = self.cluster
        cluster.deploy_python("out", "def handle(p):\n    return p\n", network='{egress: ["198.18.0.2:443"]}')
        said = cluster.skep("call", "out", "--timeout", "1s", check=False)
        self.assertEqual(said.returncode, FAILED)
        self.assertIn("which fits on no node; see skep why out", said.stderr.decode())
        self.assertIn("2 without network egress", cluster.skep("why", "out").stdout.decode())
        with self.assertRaisesRegex(AssertionError, "no node has the writable root .*skep dev --sudo"):
            cluster.deploy_python("built", "def handle(p):\n    return p\n", build="{steps: [{run: date}]}")

    @classmethod
    def tearDownClass(cls):
        cls.cluster.skep("dev", "stop")
        left = [*cls.cluster.at_home(), *cls.cluster.processes()]
        if left:
            raise AssertionError(f"skep dev stop left {left}")


class StartsSlowly(unittest.TestCase):
    def test_a_context_that_comes_meanwhile_stays(self):
        cluster = UsersCluster()
        self.addCleanup(cluster.remove)
        programs = cluster.programs_with('until [ -e ~/.config/skep/contexts.yaml ]; do sleep 0.1; done; exec $agent "$@"')
        command = [*AS_USER, os.path.join(programs, "skep"), "dev", "--detach"]
        start = spawn(command, env=cluster.environ, cwd="/", stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for(lambda: os.path.exists(f"{cluster.data}/n1/log"), "the agent was started")
        os.makedirs(os.path.dirname(cluster.contexts))
        subprocess.run(["chown", "-R", str(USER), f"{cluster.home}/.config"], check=True)
        with open(cluster.contexts, "w", encoding="ascii") as f:
            f.write('contexts: [{name: prod, schedulers: ["127.0.0.1:7400"], ca: /ca, cert: /cert, key: /key}]\n')
        self.assertEqual(start.wait(60), DONE)
        self.assertEqual([row["name"] for row in cluster.rows("context", "list")], ["prod", "dev"])
        cluster.skep("dev", "stop")
        self.assertEqual([row["name"] for row in cluster.rows("context", "list")], ["prod"])


class StartsNot(unittest.TestCase):
    """Whatever the reason, it is told, and no part of a cluster is there afterwards."""

    def setUp(self):
        self.cluster = UsersCluster()
        self.addCleanup(self.cluster.remove)

    def fails(self, says, *args, code=FAILED, **options):
        result = self.cluster.skep("dev", "--detach", *args, check=False, **options)
        error = result.stderr.decode()
        self.assertEqual(result.returncode, code, error)
        self.assertRegex(error.splitlines()[-1], says)
        self.assertEqual([*self.cluster.at_home(), *self.cluster.processes()], [])
        return error

    def test_where_user_namespaces_are_switched_off(self):
        off = "echo 0 >/proc/sys/user/max_user_namespaces && exec \"$@\""
        self.fails("allows no user namespaces; to allow them: sudo sysctl -w user.max_user_namespaces=[1-9]",
                   after=["unshare", "--user", "--map-user=1000", "--keep-caps", "sh", "-c", off, "sh"])

    def test_where_user_namespaces_are_refused(self):
        self.fails(r"required isolation layers are unavailable: user_namespace \(Operation not permitted\)",
                   before=[WITHOUT, "userns", "--"])

    def test_when_the_agent_refuses(self):
        self.fails("agent n1 exited: skep-agent: /nowhere: not found",
                   programs=self.cluster.programs_with('exec $agent --runners /nowhere "$@"'))

    def test_when_the_port_is_taken(self):
        one = "ip link set lo up && echo 40000 40000 >/proc/sys/net/ipv4/ip_local_port_range && exec \"$@\""
        self.fails("(?i)address already in use", before=["unshare", "--net", "sh", "-c", one, "sh"])

    def test_when_the_disk_is_full(self):
        disk = os.path.join(self.cluster.home, "disk")
        os.mkdir(disk)
        libc = ctypes.CDLL(None, use_errno=True)
        self.assertEqual(libc.mount(b"none", disk.encode(), b"tmpfs", 0, b"size=100m,mode=777"), 0)
        try:
            error = self.cluster.skep("dev", "--detach", "--data", f"{disk}/dev", check=False).stderr.decode()
            self.assertRegex(error, "has 100 MiB free, and the cluster needs 224")
            self.assertEqual(os.listdir(disk), [])
        finally:
            libc.umount2(disk.encode(), 2)
            os.rmdir(disk)

    def test_when_it_is_interrupted(self):
        programs = self.cluster.programs_with("exec sleep 1000")
        command = [*AS_USER, os.path.join(programs, "skep"), "dev"]
        process = spawn(command, env=self.cluster.environ, cwd="/", stderr=subprocess.PIPE, stdout=subprocess.DEVNULL)

        def agent_runs():
            with contextlib.suppress(OSError), open(f"{self.cluster.data}/dev.state", encoding="ascii") as f:
                return "agent" in f.read()

        wait_for(agent_runs, "the agent was started")
        process.send_signal(signal.SIGINT)
        _, error = process.communicate(timeout=60)
        self.assertEqual((process.returncode, error), (FAILED, b"skep: interrupted\n"))
        self.assertEqual([*self.cluster.at_home(), *self.cluster.processes()], [])

    def test_in_a_folder_with_something_else(self):
        kept = os.path.join(self.cluster.home, "kept")
        with open(kept, "w", encoding="ascii"):
            pass
        said = self.cluster.skep("dev", "--detach", "--data", self.cluster.home, check=False)
        self.assertEqual(said.returncode, FAILED)
        self.assertIn(b"is not empty", said.stderr)
        self.assertEqual(self.cluster.at_home(), [kept])

    def test_where_root_has_a_cluster(self):
        data = os.path.join(self.cluster.home, "roots")
        os.mkdir(data, 0o700)
        with open(os.path.join(data, "dev.state"), "w", encoding="ascii"):
            pass
        for verb in ("--detach", "status", "stop"):
            said = self.cluster.skep("dev", verb, "--data", data, check=False)
            self.assertEqual(said.returncode, DENIED)
            self.assertIn(f"sudo skep dev stop --data {data}", said.stderr.decode())
