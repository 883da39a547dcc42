"""isolation: gvisor: the same functions, under gVisor's kernel, on the nodes that have it."""

import glob
import json
import os
import shutil
import signal
import unittest

import contract
from cluster import DENIED, EXAMPLES, FAILED, USAGE, ClusterCase, cmdline, pid_alive, wait_for
from image_test import root_files, runner_libraries, write_files

RUNSC = "/usr/bin/runsc"
DEADLINE = 60
RESTORED = ("restored", "standby")

PROGRAM = """
import os, time
count = 0
def handle(p):
    global count
    count += 1
    if p == "kernel":
        return os.uname().release
    if p == "hog":
        return len(bytearray(os.urandom(1 << 20) * 400))
    if p == "sleep":
        time.sleep(60)
    return count
"""

REMEMBERS = """
import os, random, secrets, tempfile, threading
TABLE = {i: str(i) * 3 for i in range(20000)}
LOCK = threading.Lock()
with open("/tmp/kept", "w") as f:
    f.write("kept")
def handle(p):
    if p == "unique":
        return [random.random(), secrets.token_hex(8), next(tempfile._get_candidate_names()), os.environ["SKEP_INSTANCE"]]
    return [sum(map(len, TABLE.values())), open("/tmp/kept").read(), os.getpid(), os.uname().release]
"""


# Fails once a file lies beside it.
SPOILED = """
import os
def after_restore():
    if os.path.exists(os.path.join(os.path.dirname(__file__), "spoil")):
        raise RuntimeError("spoiled")
def handle(p):
    return "answered"
"""


def runsc_processes(folder):
    """All processes of runsc that work for this cluster."""
    return [p for p in map(int, filter(str.isdigit, os.listdir("/proc")))
            if "runsc" in cmdline(p) and folder in cmdline(p) and pid_alive(p)]


@unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
class Gvisor(ClusterCase):
    SCHEDULERS, AGENTS = 1, 2
    GVISOR = True

    @classmethod
    def prepare(cls):
        """n1 has gVisor, n2 is told to do without."""
        cluster = cls.cluster
        cluster.kill("n2", signal.SIGTERM)
        with open(os.path.join(cluster.data, "n2", "config.yaml"), "a", encoding="utf-8") as f:
            f.write("gvisor: {enabled: off}\n")
        cluster.restart("n2")
        wait_for(lambda: cls.show("n1")["gvisor"] != "none", "gVisor on n1", DEADLINE)
        wait_for(lambda: "configuration" in cls.show("n2")["gvisor_why"], "none on n2", DEADLINE)

    @classmethod
    def show(cls, node):
        (row,) = cls.cluster.rows("node", "show", node)
        return row

    def deploy(self, name, **settings):
        settings.setdefault("resources", "{cpu: 1, memory: 64Mi}")
        result = self.cluster.deploy_python(name, PROGRAM, isolation="gvisor", **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        return result

    def deploy_example(self, name):
        """An example with one more line in its manifest."""
        folder = os.path.join(self.cluster.folder, "code", f"example-{name}")
        shutil.copytree(os.path.join(EXAMPLES, name), folder)
        with open(os.path.join(folder, "skep.yaml"), "a", encoding="utf-8") as f:
            f.write("isolation: gvisor\n")
        self.cluster.skep("deploy", "--no-trial", folder)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def folder_of(self, answer):
        return os.path.join(self.cluster.data, answer["node"], "data", "instances", answer["instance"])

    def assert_nothing_left(self, folder):
        wait_for(lambda: not os.path.exists(folder), "the folder is gone", DEADLINE)
        wait_for(lambda: not runsc_processes(folder), "no runsc is left", DEADLINE)
        instance = os.path.basename(folder)
        wait_for(lambda: not glob.glob(f"/sys/fs/cgroup/**/{instance}", recursive=True), "no control group is left", DEADLINE)

    def test_python_runs_on_gvisors_kernel(self):
        self.deploy("kernel")
        answer = self.cluster.call_json("kernel", '"kernel"')
        self.assertEqual(answer["output"], '"4.4.0"')
        self.assertNotEqual(os.uname().release, "4.4.0")
        self.assertEqual(answer["node"], "n1")
        (row,) = self.cluster.rows("function", "show", "kernel")
        self.assertEqual(row["isolation"], "gvisor")

    def test_programs_find_what_the_contract_says(self):
        promises = contract.promises(gvisor=True)
        self.cluster.deploy_python("contract", contract.PROGRAM, isolation="gvisor", resources=contract.RESOURCES)
        self.addCleanup(self.cluster.skep, "function", "delete", "contract", "--yes", check=False)
        answers = json.loads(self.cluster.call("contract", json.dumps(list(promises))))
        self.assertEqual(dict(zip(promises, answers)), promises)

    def test_a_c_function_runs(self):
        self.deploy_example("hello")
        self.assertIn(b"you", self.cluster.call("hello", "you"))

    def test_a_command_runs(self):
        cluster = self.cluster
        cluster.deploy_files("loud", {}, command='["/usr/bin/tr", "a-z", "A-Z"]', isolation="gvisor")
        self.addCleanup(cluster.skep, "function", "delete", "loud", "--yes", check=False)
        self.assertEqual(cluster.call("loud", "words"), b"WORDS")

    def test_user_1000_has_a_name_in_an_image(self) -> None:
        root = os.path.join(self.cluster.folder, "nameless")
        write_files(root, root_files({"/etc/passwd": "root:x:0:0::/root:/bin/sh\n", "/etc/group": ""}) | runner_libraries())
        self.cluster.skep("image", "import", "nameless", root)
        self.cluster.deploy_files("named", {}, isolation="gvisor", image="nameless", command="[/bin/cat, /etc/passwd, /etc/group]")
        self.addCleanup(self.cluster.skep, "function", "delete", "named", "--yes", check=False)
        self.assertEqual(self.cluster.call("named").split(), [b"root:x:0:0::/root:/bin/sh", b"cell:x:1000:1000:cell:/tmp:/bin/sh", b"cell:x:1000:"])

    def test_the_memory_limit_is_named(self):
        self.deploy("hog")
        answer = self.cluster.skep("call", "hog", "--data", '"hog"', check=False)
        self.assertEqual(answer.returncode, FAILED)
        self.assertIn("memory limit of 64 MiB reached", answer.stderr.decode())

    def test_a_sandbox_keeps_its_files_when_a_command_exceeds_the_memory(self) -> None:
        self.deploy("box", sandbox="{max: 1}")
        script = "cp /bin/echo own; python3 -c 'b\"1\" * (1 << 30)'; ./own $?; stat -c %U own"
        self.assertEqual(self.cluster.skep("exec", "box", "--", "sh", "-c", script).stdout, b"137\ncell\n")

    def test_a_call_over_its_time_ends_and_the_next_one_works(self):
        cluster = self.cluster
        self.deploy("slow", timeout="1s")
        answer = cluster.skep("call", "slow", "--data", '"sleep"', check=False)
        self.assertEqual(answer.returncode, FAILED)
        self.assertIn("time", answer.stderr.decode())
        self.assertEqual(cluster.call("slow"), b"1")

    def test_a_deleted_function_leaves_nothing(self):
        cluster = self.cluster
        self.deploy("leaving")
        folder = self.folder_of(cluster.call_json("leaving"))
        self.assertTrue(runsc_processes(folder))
        cluster.skep("function", "delete", "leaving", "--yes")
        self.assert_nothing_left(folder)

    def test_a_killed_supervisor_leaves_nothing(self):
        cluster = self.cluster
        self.deploy("killed")
        answer = cluster.call_json("killed")
        folder = self.folder_of(answer)
        cluster.note_instances()
        os.kill(cluster.cell_pid(answer["node"], answer["instance"]), signal.SIGKILL)
        self.assert_nothing_left(folder)
        self.assertEqual(cluster.call("killed"), b"1")

    def test_instances_outlive_their_agent(self):
        cluster = self.cluster
        self.deploy("outlive")
        first = cluster.call_json("outlive")
        cluster.kill("n1")
        cluster.restart("n1")
        second = cluster.call_json("outlive")
        self.assertEqual((second["instance"], second["output"]), (first["instance"], "2"))
        wait_for(lambda: self.show("n1")["gvisor"] != "none", "gVisor on n1 again", DEADLINE)

    def snapshot(self, name):
        rows = self.cluster.rows("snapshot", "list", name)
        return rows[0] if rows else {"state": "none", "why": ""}

    def wait_gone(self, name):
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance", DEADLINE)

    def wait_stored(self, name):
        wait_for(lambda: self.snapshot(name).get("stored_bytes", 0) > 0, "it is on the disk", DEADLINE)

    def remembered(self, name, code=REMEMBERS):
        """A function with an offered snapshot and no instance; returns its first, cold answer."""
        with self.cluster.first_start_by_call(name):
            self.cluster.deploy_python(name, code, isolation="gvisor", snapshot="memory", scaling="{idle: 300ms}",
                                       resources="{cpu: 1, memory: 128Mi}")
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        answer = self.cluster.call_json(name)
        self.assertEqual(answer["origin"], "cold")
        wait_for(lambda: self.snapshot(name)["state"] == "offered", f"{name} has a snapshot: {self.snapshot(name)}", DEADLINE)
        self.wait_gone(name)
        return answer

    def test_a_restored_instance_answers_as_a_cold_one(self):
        cold = self.remembered("remembers")
        restored = self.cluster.call_json("remembers")
        self.assertIn(restored["origin"], RESTORED, restored)
        self.assertEqual(restored["output"], cold["output"])
        self.assertIn('"kept",1,"4.4.0"', restored["output"])
        self.assertIn("restored", self.cluster.skep("why", restored["invocation"]).stdout.decode())
        shown = self.cluster.skep("snapshot", "show", "remembers").stdout.decode()
        self.assertRegex(shown, "gVisor [a-z]+, runsc .")
        self.wait_stored("remembers")
        self.cluster.skep("snapshot", "verify", "remembers")

    def test_restored_instances_have_random_numbers_of_their_own(self):
        self.remembered("unique")
        seen = []
        for _ in range(2):
            answer = self.cluster.call_json("unique", '"unique"')
            self.assertIn(answer["origin"], RESTORED, answer)
            values = json.loads(answer["output"])
            self.assertEqual(values[-1], answer["instance"])
            seen += values
            self.wait_gone("unique")
        self.assertEqual(len(set(seen)), len(seen), seen)

    def test_a_restored_instance_waits_for_the_next_start(self):
        """It is found by its new name in all respects, and leaves nothing."""
        self.remembered("waited")

        def call():
            answer = self.cluster.call_json("waited", '"unique"')
            if answer["origin"] == "standby":
                return answer
            self.wait_gone("waited")
            return None

        answer = wait_for(call, "one had waited", DEADLINE)
        self.assertEqual(json.loads(answer["output"])[-1], answer["instance"])
        folder = self.folder_of(answer)
        self.cluster.skep("function", "delete", "waited", "--yes")
        self.assert_nothing_left(folder)

    def test_a_snapshot_that_fails_is_not_used_again_and_the_call_is_answered(self):
        self.remembered("spoiled", SPOILED)
        code = os.path.join(self.cluster.vault("n1"), "code", self.snapshot("spoiled")["revision"])
        with open(os.path.join(code, "spoil"), "w", encoding="utf-8"):
            pass
        for _ in range(3):  # failures of the hook in a row
            self.wait_gone("spoiled")
            answer = self.cluster.call_json("spoiled")
            self.assertEqual((answer["origin"], answer["output"]), ("cold", '"answered"'))
        wait_for(lambda: self.snapshot("spoiled")["state"] == "quarantined", "the scheduler has heard of it", DEADLINE)
        self.assertIn("RuntimeError: spoiled", self.cluster.skep("snapshot", "why", "spoiled").stdout.decode())

    def restart_agent(self, program=RUNSC):
        cluster = self.cluster
        path = os.path.join(cluster.data, "n1", "config.yaml")
        with open(path, encoding="utf-8") as f:
            lines = [line for line in f if not line.startswith("gvisor:")]
        cluster.kill("n1", signal.SIGTERM)
        with open(path, "w", encoding="utf-8") as f:
            f.writelines([*lines, f"gvisor: {{program: {program}}}\n"])
        cluster.restart("n1")
        wait_for(lambda: self.show("n1")["gvisor"] != "none", "gVisor on n1 again", DEADLINE)

    def test_a_snapshot_outlives_its_agent_but_not_its_gvisor(self):
        cluster = self.cluster
        cold = self.remembered("lasting")
        self.wait_stored("lasting")
        cluster.skep("snapshot", "verify", "lasting")
        self.restart_agent()
        restored = cluster.call_json("lasting")
        self.assertEqual((restored["origin"], restored["output"]), ("restored", cold["output"]), restored)
        self.wait_gone("lasting")
        other = os.path.join(cluster.folder, "runsc")
        with open(other, "w", encoding="utf-8") as f:
            f.write(f'#!/bin/sh\n[ "$1" != --version ] || exec echo runsc version other\nexec {RUNSC} "$@"\n')
        os.chmod(other, 0o755)
        self.addCleanup(self.restart_agent)
        self.restart_agent(other)
        why = wait_for(lambda: "stale" in (text := cluster.skep("snapshot", "why", "lasting").stdout.decode()) and text, "it is stale", DEADLINE)
        self.assertRegex(why, "sandbox: it was created in gVisor .* and the function now runs in gVisor .*, runsc other")
        self.assertEqual(cluster.call_json("lasting")["origin"], "cold")

    def test_why_names_nodes_without_it(self):
        cluster = self.cluster
        cluster.skep("node", "cordon", "n1")
        self.addCleanup(cluster.skep, "node", "uncordon", "n1")
        self.deploy("nowhere")
        cluster.start_skep("call", "nowhere", "--timeout", "2s", stdout=-3, stderr=-3).wait()
        said = wait_for(lambda: "without gVisor" in (text := cluster.skep("why", "nowhere").stdout.decode()) and text, "a reason", DEADLINE)
        self.assertIn("1 without gVisor", said)

    def test_a_cluster_that_demands_it_refuses_less(self):
        cluster = self.cluster
        cluster.skep("setting", "set", "isolation.required", "gvisor")
        self.addCleanup(cluster.skep, "setting", "set", "isolation.required", "")
        refused = cluster.deploy_files("less", {}, check=False, command='["/bin/true"]')
        self.assertEqual(refused.returncode, DENIED)
        self.assertIn("isolation.required", refused.stderr.decode())
        self.deploy("enough")
        wrong = cluster.skep("setting", "set", "isolation.required", "walls", check=False)
        self.assertEqual(wrong.returncode, USAGE)
        self.assertIn("is not cell or gvisor", wrong.stderr.decode())

    def test_what_is_demanded_of_a_tenant_alone(self):
        cluster = self.cluster
        cluster.deploy_files("older", {}, command='["/bin/true"]')
        self.addCleanup(cluster.skep, "function", "delete", "older", "--yes", check=False)
        self.fails(FAILED, "setting", "set", "tenant.dev.isolation", "gvisor", says="older runs in a cell")
        cluster.deploy_files("older", {}, command='["/bin/false"]', isolation="gvisor")
        wait_for(lambda: cluster.skep("setting", "set", "tenant.default.isolation", "gvisor", check=False).returncode == 0, "the cell has stopped")
        for setting in ("tenant.default.isolation", "tenant.dev.isolation"):
            cluster.skep("setting", "set", setting, "gvisor")
            self.addCleanup(cluster.skep, "setting", "set", setting, "")
            for refused in (cluster.deploy_files("less", {}, check=False, command='["/bin/true"]'),
                            cluster.skep("function", "rollback", "older", "--yes", check=False)):
                self.assertEqual(refused.returncode, DENIED, refused.stderr)
                self.assertIn(setting, refused.stderr.decode())
        cluster.skep("setting", "set", "tenant.dev.isolation", "cell")
        cluster.skep("function", "rollback", "older", "--yes")
        self.fails(FAILED, "setting", "set", "tenant.dev.isolation", "", says="older runs in a cell")
        cluster.skep("function", "delete", "older", "--yes")
        self.assertEqual(cluster.skep("setting", "set", "tenant.dev.isolation", "walls", check=False).returncode, USAGE)

    def test_trusted_is_refused_with_a_reason(self):
        refused = self.cluster.deploy_files("trust", {}, check=False, command='["/bin/true"]', isolation="trusted")
        self.assertEqual(refused.returncode, USAGE)
        self.assertIn("every function runs in a sandbox", refused.stderr.decode())


if __name__ == "__main__":
    unittest.main()
