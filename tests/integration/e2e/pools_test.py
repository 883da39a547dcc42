"""Node pools: skep dev --pool from zero machines and back, the local provider, and the EC2 provider with a script in place of aws."""

import glob
import json
import os
import re
import tempfile
import unittest
from pathlib import Path
from typing import Any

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
        # Without root, these agents could not encrypt.
        configs = [path.read_text() for path in Path(cluster.data).glob("machine.*/config.yaml")]
        self.assertEqual({"allow_unencrypted" in text for text in configs}, {True})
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


class StoredLogs(ClusterCase):
    SCHEDULERS, AGENTS, POOL = 3, 0, "cpu"
    CODE = "def handle(name):\n    for n in range(3):\n        print(f'line {n} of {name}')\n"

    def files(self, scheduler: str) -> list[Path]:
        return list(Path(self.cluster.data, scheduler, "data/logs").glob("i-*"))

    def lines(self, *args: str) -> list[str]:
        return re.findall(r"line \d of \w+", self.cluster.skep("logs", *args).stdout.decode())

    def test_logs_and_hours_outlive_the_machines_and_the_leader(self) -> None:
        cluster = self.cluster
        cluster.skep("pool", "set", "cpu", "--idle", "1s", "--max", "1")
        cluster.skep("namespace", "create", "shop")
        small = {"resources": "{cpu: 100m}", "scaling": "{idle: 1s, max: 1}"}
        keys = {"application": "night", "runtime": "python", "handler": "main.py:handle", "functions": "{job: {}, mail: {}}", **small}
        manifest = "".join(f"{key}: {value}\n" for key, value in keys.items())
        cluster.deploy_files("night", {"main.py": self.CODE, "skep.yaml": manifest})
        cluster.deploy_python("shop/job", self.CODE, **small)
        cluster.deploy_python("patients", self.CODE, data_class="phi", **small)
        absent = cluster.followers()[0]
        cluster.kill(absent)
        work = ("job", "first"), ("job", "second"), ("mail", "mail"), ("shop/job", "shop"), ("patients", "phi")
        ids = [cluster.skep("spawn", name, "--data", f'"{text}"').stdout.decode().strip() for name, text in work]
        for invocation in ids:
            cluster.skep("result", invocation, "--wait", timeout=MACHINE_SECONDS)
        wait_for(lambda: not cluster.rows("pool", "show", "cpu")[0]["machine_list"], "the machines go", MACHINE_SECONDS)

        # The next leader was down at the handover, and the others read their files again.
        cluster.restart(absent)
        others = [name for name in ("s1", "s2", "s3") if name != absent]
        for name in others:
            wait_for(lambda: len(self.files(name)) >= 2, f"{name} has the files")
            self.assertFalse(any(b"line 0" in path.read_bytes() for path in self.files(name)), "they are encrypted")
        for name in others:
            cluster.kill(name)
        for name in others:
            cluster.restart(name)
        cluster.transfer(absent)
        second = [f"line {n} of second" for n in range(3)]
        wait_for(lambda: len(self.lines("job")) == 6 and self.lines("mail") and self.lines("shop/job"), "the new leader has the logs")
        self.assertEqual(self.lines(ids[1]), second)
        self.assertEqual(self.lines(ids[1], "--lines", "1"), second[2:])
        self.assertEqual(self.lines("job", "--grep", "1 of sec"), second[1:2])
        self.assertEqual(self.lines("patients"), [])
        merged = map(json.loads, cluster.skep("app", "logs", "night", "--grep", "line 1", "-o", "json").stdout.splitlines())
        self.assertCountEqual([(line["function"], line["text"]) for line in merged], [(name, f"line 1 of {text}") for name, text in work[:3]])
        row = json.loads(cluster.skep("logs", "shop/job", "-o", "json").stdout.splitlines()[0])
        self.assertRegex(row["node"], "^cpu-")
        self.assertEqual(self.lines(row["instance"]), [f"line {n} of shop" for n in range(3)])

        hours = cluster.rows("usage", "--by", "pool", "--month", "all")
        self.assertEqual({row["pool"] for row in hours}, {"cpu"})
        self.assertEqual({(row["calls"], row["cpu_used_ms"]) for row in hours}, {(0, 0)}, "clients require these fields")
        self.assertGreater(sum(row["machine_ms"] for row in hours), 1000)
        self.assertRegex(cluster.skep("usage", "--month", "all").stdout.decode(), r"machine_hours\n\S+ +cpu +0\.\d+\n")

        cluster.skep("function", "delete", "shop/job", "--yes")
        cluster.skep("namespace", "delete", "shop", "--yes")
        wait_for(lambda: all(path.name != row["instance"] for name in others for path in self.files(name)), "a deleted namespace's logs go")
        self.assertEqual(self.lines(ids[1]), second)
        cluster.skep("setting", "set", "retention.payloads", "10s")
        wait_for(lambda: not any(self.files(name) for name in (absent, *others)), "old lines go")
        self.assertEqual(self.lines("job"), [])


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
                            ("InvalidAMIID.NotFound", "invalid"), ("InternalError", "internal"), ("Unsupported", "invalid"),
                            ("AuthFailure", "denied"), ("InvalidClientTokenId", "denied"), ("Throttling", "busy"),
                            ("RequestExpired", "internal"), ("InvalidSignatureException", "internal")):
            done = run([os.path.join(BIN, "skep-provider-ec2"), "--aws", aws], input=json.dumps(request).encode(), env={"CODE": code})
            self.assertEqual(json.loads(done.stdout), {"ok": False, "error": error, "message": f"{code}: why"} if error else {"ok": True})


class Ec2Choices(unittest.TestCase):
    """Several subnets and types. The script logs each request, and answers with the next of the files 0, 1, ...: JSON, or an error code."""

    AWS = """#!/bin/sh
        cd "${0%/*}"
        answer=$(cat "$(wc -l <log)")
        echo "[\\"$4\\", $(cat "${6#file://}")]" >>log
        case "$answer" in '{'*) echo "$answer"; exit ;; esac
        echo "An error occurred ($answer) when calling the Any operation: why" >&2
        exit 254
        """
    FULL = "InsufficientInstanceCapacity"
    OLDER, OWN, YOUNGER = ({"InstanceId": f"i-{9 - n}", "LaunchTime": f"2027-01-01T00:00:0{n}+00:00", "State": {"Name": "pending"}} for n in range(3))
    STARTED, ADDED = {"Instances": [OWN]}, {"ok": True, "id": OWN["InstanceId"]}

    @staticmethod
    def listing(*instances: dict[str, Any]) -> dict[str, Any]:
        return {"Reservations": [{"Instances": instances}]}

    def add(self, *answers: Any, machine: str = "m", **options: str) -> Any:
        """EC2 lists no instance at first, and then gives exactly these answers. Sets `requests`, and `runs` to those of run-instances."""
        folder = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for name, text in (("aws", self.AWS), ("log", ""), *enumerate((self.listing(), *answers))):
            (folder / str(name)).write_text(text if isinstance(text, str) else json.dumps(text))
        (folder / "aws").chmod(0o700)
        request = {"do": "add", "cluster": "c", "pool": "p", "machine": machine, "user_data": str(folder),
                   "options": {"launch_template": "t", "subnet": "a,b", **options}}
        done = run([os.path.join(BIN, "skep-provider-ec2"), "--aws", folder / "aws"], input=json.dumps(request).encode())
        self.requests = [json.loads(line) for line in (folder / "log").read_text().splitlines()][1:]
        self.runs = [parameters for operation, parameters in self.requests if operation == "run-instances"]
        self.assertEqual(len(self.requests), len(answers), done.stdout)
        return json.loads(done.stdout)

    def tried(self) -> list[str]:
        return [parameters["InstanceType"] + parameters["SubnetId"] for parameters in self.runs]

    def test_each_type_is_tried_in_each_subnet(self) -> None:
        refusals = (self.FULL, "Unsupported", "InsufficientFreeAddressesInSubnet", "SpotMaxPriceTooLow")
        self.assertEqual(self.add(*refusals, self.STARTED, self.listing(), type="x,y", subnet="a, b,a c,"), self.ADDED)
        self.assertEqual(self.tried(), ["xa", "xb", "xc", "ya", "yb"])

    def test_a_quota_skips_to_the_next_type(self) -> None:
        self.assertEqual(self.add("VcpuLimitExceeded", self.FULL, self.FULL, type="x,y")["error"], "quota")
        self.assertEqual(self.tried(), ["xa", "ya", "yb"])

    def test_options_are_invalid_only_if_no_zone_offers_the_type(self) -> None:
        for first, second, error in ((self.FULL, "Unsupported", "capacity"), ("Unsupported", self.FULL, "capacity"), ("Unsupported", "Unsupported", "invalid")):
            self.assertEqual(self.add(first, second)["error"], error)

    def test_a_token_belongs_to_a_name_and_a_choice(self) -> None:
        tokens = []
        for options in ({}, {"subnet": "b,a"}, {"machine": "n"}):
            self.add(self.FULL, self.FULL, **options)
            tokens += [parameters["ClientToken"] for parameters in self.runs]
        self.assertEqual(tokens[:2], [tokens[3], tokens[2]])
        self.assertEqual(len(set(tokens)), 4)

    def test_no_other_subnet_is_tried_if_an_instance_may_have_started(self) -> None:
        self.assertEqual(self.add("IdempotentParameterMismatch"), {"ok": True})
        for lost in ("InternalError", "no code", "{"):
            answer = self.add(lost)
            self.assertEqual((answer["error"], answer["retry_after_s"]), ("internal", 60))

    def test_the_younger_instance_of_concurrent_adds_is_terminated(self) -> None:
        self.assertEqual(self.add(self.STARTED, self.listing(self.OLDER), {})["id"], self.OLDER["InstanceId"])
        self.assertEqual(self.requests[-1], ["terminate-instances", {"InstanceIds": [self.OWN["InstanceId"]]}])
        self.assertEqual(self.add(self.STARTED, self.listing(self.YOUNGER, self.OWN)), self.ADDED)

    def test_an_error_after_the_start_does_not_fail_the_add(self) -> None:
        self.assertEqual(self.add(self.STARTED, "AuthFailure"), self.ADDED)

    def test_twelve_choices_are_the_limit(self) -> None:
        self.assertEqual(self.add(*[self.FULL] * 12, type="u,v,w,x,y,z")["error"], "capacity")
        for subnets, said in ((",".join("abcdefghijklm"), "at most 12"), (",", "subnet is empty")):
            answer = self.add(subnet=subnets)
            self.assertEqual(answer["error"], "invalid")
            self.assertIn(said, answer["message"])
