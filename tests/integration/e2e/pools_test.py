"""Node pools: skep dev --pool from zero machines and back, the local provider, and the EC2 provider with a script in place of aws."""

import glob
import json
import os
import tempfile
import unittest

from cluster import BIN, HOLD, USAGE, ClusterCase, pid_alive, run, wait_for
from provider_contract import ProviderContract

MACHINE_SECONDS = 120


class DevPool(ClusterCase):
    SCHEDULERS, AGENTS, POOL = 3, 0, "cpu"

    def machines(self):
        return self.cluster.rows("pool", "show", "cpu")[0]["machine_list"]

    def test_machines_come_with_the_work_and_go_after_it(self):
        cluster = self.cluster
        self.assertEqual(self.machines(), [])
        cluster.skep("pool", "set", "cpu", "--idle", "1s")
        # An instance fills a machine, so the two invocations can run at once only on two machines.
        cluster.deploy_python("work", HOLD + "def handle(gate):\n    hold(gate)\n    return gate\n",
                              resources="{cpu: 2}", scaling="{idle: 1s}", timeout="10m")
        cluster.kill(cluster.elected())
        cluster.elected()
        ids = [cluster.skep("spawn", "work", "--data", '"burst"', "--key", n).stdout.decode().strip() for n in range(2)]
        wait_for(lambda: cluster.holding("work", "burst") >= 2, "both invocations run", MACHINE_SECONDS)
        cluster.note_instances()
        cluster.release("work", "burst")
        for invocation in ids:
            self.assertEqual(cluster.skep("result", invocation, "--wait").stdout.strip(), b'"burst"')

        wait_for(lambda: not self.machines(), "the machines go", MACHINE_SECONDS)
        self.assertEqual(cluster.nodes(), {})
        self.assertEqual(glob.glob(f"{cluster.data}/machine.*"), [])

        # This machine and its instance are left for skep dev stop, after which ClusterCase looks for leftovers.
        cluster.deploy_python("stay", "def handle(payload):\n    return payload\n", scaling="{min: 1}")
        self.assertEqual(cluster.call("stay", "1").strip(), b"1")

    def test_bad_input_is_named(self):
        self.fails(USAGE, "pool", "set", "cpu", "--max", "", says="--max is empty")
        self.fails(USAGE, "pool", "set", "cpu", "--boot-max", "soon", says="soon")
        self.fails(USAGE, "pool", "run", "cpu", "--", "skep-no-provider", says="skep-no-provider: no such program")
        self.fails(USAGE, "pool", "run", "cpu", "--apt-url", "file:/repository", "--", "true", says="--apt-key")
        missing = self.cluster.skep("pool", "run", "other", "--", "true", check=False)
        self.assertNotEqual(missing.returncode, 0)
        self.assertIn(b"other", missing.stderr)


class LocalProvider(ProviderContract, unittest.TestCase):
    """The tokens are not real, so these machines boot and never join."""

    def setUp(self):
        self.directory = self.enterContext(tempfile.TemporaryDirectory())
        self.command = [os.path.join(BIN, "skep-provider-local"), "--dir", self.directory]

    def tearDown(self):
        pids = self.pids()
        self.assertEqual(run([*self.command, "--remove-all"]).returncode, 0)
        self.assertEqual((os.listdir(self.directory), list(filter(pid_alive, pids))), ([], []))

    def pids(self):
        found = []
        for path in glob.glob(f"{self.directory}/*/machine.json"):
            with open(path, encoding="ascii") as f:
                found.append(json.load(f)["pid"])
        return found

    def add_twins(self, machine):
        self.ask("add", machine, options={"double": "1"})

    def test_options_inject_faults(self):
        self.assertEqual(self.ask("add", "a", options={"fail": "1"})["error"], "internal")
        self.assertIsNone(self.ask("add", "b", options={"lose_answer": "1", "boot": "1h"}))
        self.assertEqual(self.ask("add", "c", options={"quota": "1"})["error"], "quota")
        self.assertEqual(self.ask("add", "c", options={"fail": "2"})["message"], "option fail: '2' is not a probability between 0 and 1")
        self.ask("add", "d", options={"never_join": "1"})
        wait_for(lambda: "never_join" in self.listed()[-1]["message"], "d has booted")
        self.assertEqual([(m["machine"], m["state"]) for m in self.listed()], [("b", "booting"), ("d", "running")])
        for pid in self.pids():
            os.kill(pid, 9)
        wait_for(lambda: {m["state"] for m in self.listed()} == {"stopped"}, "both are listed as stopped")


class Ec2Errors(unittest.TestCase):
    """What moto cannot produce. The script finds no instance, and fails run-instances with the code in the environment."""

    AWS = """#!/bin/sh
        case "$*" in *describe-instances*) echo '{"Reservations": []}'; exit ;; esac
        echo "An error occurred ($CODE) when calling the RunInstances operation (reached max retries: 2): why" >&2
        exit 254
        """

    def test_error_codes_are_translated(self):
        aws = os.path.join(self.enterContext(tempfile.TemporaryDirectory()), "stand-in")
        with open(aws, "w", encoding="ascii") as f:
            f.write(self.AWS)
        os.chmod(aws, 0o700)
        request = {"do": "add", "cluster": "c", "pool": "p", "machine": "m", "options": {"launch_template": "t"}, "user_data": ""}
        for code, error in (("IdempotentParameterMismatch", None), ("VcpuLimitExceeded", "quota"), ("RequestLimitExceeded", "busy"),
                            ("InsufficientInstanceCapacity", "capacity"), ("UnauthorizedOperation", "denied"),
                            ("InvalidAMIID.NotFound", "invalid"), ("InternalError", "internal")):
            done = run([os.path.join(BIN, "skep-provider-ec2"), "--aws", aws], input=json.dumps(request).encode(), env={"CODE": code})
            self.assertEqual(json.loads(done.stdout), {"ok": False, "error": error, "message": f"{code}: why"} if error else {"ok": True})
