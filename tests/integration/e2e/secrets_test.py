"""Secrets: where functions find them, how they are rotated, and that a marker which is one lies nowhere else."""

import base64
import json
import os
import re
import shutil
import signal
import unittest
from typing import Any

from cluster import DONE, FAILED, USAGE, Cluster, ClusterCase, cmdline, descendants, wait_for
from disk import files_below, written

MARK = "marker-7c1e9b"
BOTH_HIDDEN = re.escape('ValueError: ["***", "***"]')
DEADLINE = 60
RUNSC = "/usr/bin/runsc"
SMALL = {"resources": "{cpu: 100m, memory: 96Mi}"}
KEPT = {**SMALL, "scaling": "{idle: 10m}"}

READS = """
import base64, json, os, sys, time
AT_LOAD = None
if os.path.isdir("/run/secrets"):  # A listing would prevent a snapshot.
    AT_LOAD = [] if os.environ["SKEP_FUNCTION"] == "memory" else sorted(os.listdir("/run/secrets"))
AT_RESTORE = None
SEEN = set()

def files():
    return {name: open("/run/secrets/" + name).read() for name in os.listdir("/run/secrets") if name[0] != "."}

def after_restore():
    global AT_RESTORE
    AT_RESTORE = files()

def handle(p):
    SEEN.update(files().values() if AT_LOAD else ())
    if p == "raise":
        raise ValueError(json.dumps(sorted(SEEN)))
    if p == "raise at the limit":
        raise ValueError("x" * 4070 + files()["db"] * 9)
    if p == "print":
        value = files()["db"]
        for part in ("whole " + value + "\\ncut " + value[:9], value[9:] + "\\n", "encoded " + base64.b64encode(value.encode()).decode() + "\\n"):
            os.write(1, part.encode())
            time.sleep(0.05)
        return None
    if p == "look":
        st = os.stat("/run/secrets/db")
        mount = next(line.split() for line in open("/proc/mounts") if " /run/secrets " in line)
        return [oct(st.st_mode), st.st_uid, st.st_gid, mount[2], mount[3].split(",")[0]]
    return {"files": None if AT_LOAD is None else files(), "variable": os.environ.get("DATABASE_URL"), "at_load": AT_LOAD, "at_restore": AT_RESTORE}
"""


def value(number: int) -> str:
    return f"{MARK}-{number}"


def set_secret(cluster: Cluster, name: str, text: str) -> int:
    return int(cluster.rows("secret", "set", name, "--file", "-", input=text.encode())[0]["version"])


def holding(cluster: Cluster, mark: str = MARK) -> list[str]:
    """Files of all daemons, their logs and backups, and what /proc tells of daemons and supervisors."""
    paths = list(files_below(cluster.folder))
    paths += [f"/proc/{pid}/{what}" for pid in descendants() for what in ("environ", "cmdline")
              if re.match(r"\S*/skep-(cell|agent|scheduler) ", cmdline(pid))]
    plain, encoded = mark.encode(), base64.b64encode(mark.encode())[:16]
    return [path for path in paths if plain in (data := written(path)) or encoded in data]


class Secrets(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1
    GVISOR = True

    def deploy(self, name: str, secrets: str, **settings: str) -> None:
        self.cluster.deploy_python(name, READS, secrets=secrets, **{**KEPT, **settings})
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def ask(self, name: str, payload: str = "null") -> tuple[Any, dict[str, Any]]:
        """What the function answers, and what is known of the call."""
        result = wait_for(lambda: (r := self.cluster.skep("call", name, "-o", "json", "--data", payload, check=False)).returncode == DONE and r,
                          f"an answer of {name}", DEADLINE)
        call = json.loads(result.stdout)
        return json.loads(call["output"]), call

    def test_a_plan_keeps_its_changes_while_it_checks_secrets(self) -> None:
        set_secret(self.cluster, "planned", value(1))
        self.deploy("planned", "[planned]")
        folder = os.path.join(self.cluster.folder, "code", "planned")
        with open(os.path.join(folder, "skep.yaml"), "w", encoding="utf-8") as f:
            env = ", ".join(f"{'K' * 100}{i}: v" for i in range(60))
            f.write(f"name: planned\nruntime: python\nhandler: main.py:other\nsecrets: [planned]\nenv: {{{env}}}\n")
        # The settings fill several blocks of an arena, and glibc overwrites a block when it is freed.
        plan = self.cluster.skep("deploy", folder, "--plan", env={**self.cluster.environ, "MALLOC_PERTURB_": "165"})
        self.assertIn(b"  handler: main.py:handle -> main.py:other\n", plan.stdout)
        self.cluster.skep("function", "delete", "planned", "--yes")
        self.cluster.skep("secret", "delete", "planned", "--yes")

    def wait_current(self, name: str, version: int) -> None:
        def current() -> bool:
            rows = [r for r in self.cluster.rows("secret", "status", name) if r["wanted"] == version]
            return bool(rows) and all(r["state"] == "current" for r in rows)

        wait_for(current, f"all instances have version {version} of {name}", DEADLINE)

    def expect_masked(self, name: str) -> None:
        self.ask(name, '"print"')
        log = wait_for(lambda: (text := self.cluster.skep("logs", name).stdout.decode()).count("\n") >= 3 and text, "three lines")
        self.assertRegex(log, r"whole \*\*\*\n.*cut \*\*\*\n.*encoded \*\*\*\n")

    def test_files_and_variables_follow_rotations_and_lie_nowhere_else(self) -> None:
        cluster = self.cluster
        self.assertEqual(set_secret(cluster, "db", value(1)), 1)
        self.deploy("file", "[db]")
        self.deploy("pinned", "[{name: db, version: 1}]")
        self.deploy("variable", "[{name: db, env: DATABASE_URL}]", scaling="{min: 1}")
        first = {name: self.ask(name) for name in ("file", "pinned", "variable")}
        self.assertEqual(first["file"][0], {"files": {"db": value(1)}, "variable": None, "at_load": ["db"], "at_restore": None})
        self.assertEqual(first["variable"][0], {"files": None, "variable": value(1), "at_load": None, "at_restore": None})
        self.assertEqual(self.ask("file", '"look"')[0], ["0o100400", 1000, 1000, "tmpfs", "ro"])
        instances = {name: call["instance"] for name, (_, call) in first.items()}

        # Under another leader, and an agent that has adopted the instances.
        cluster.transfer(cluster.followers()[0])
        self.wait_current("db", 1)
        self.assertEqual(self.ask("variable")[1]["instance"], instances["variable"])
        cluster.kill("n1", signal.SIGTERM)
        self.assertEqual(set_secret(cluster, "db", value(2)), 2)
        cluster.restart("n1")
        self.wait_current("db", 2)
        for name, text in (("file", value(2)), ("pinned", value(1))):
            answer, call = self.ask(name)
            self.assertEqual((answer["files"], call["instance"]), ({"db": text}, instances[name]))
        wait_for(lambda: instances["variable"] not in [row["instance"] for row in cluster.ps("variable")], "the old instance ended", DEADLINE)
        self.assertEqual(self.ask("variable")[0]["variable"], value(2))

        self.expect_masked("file")
        # The new agent was never sent the first value.
        self.fails(FAILED, "spawn", "file", "--wait", "--data", '"raise"', says=BOTH_HIDDEN)
        self.assertIn(b"x***...", cluster.skep("call", "pinned", "-o", "json", "--data", '"raise at the limit"', check=False).stdout)
        self.assertIn(b"whole ***", cluster.skep("logs", "file").stdout)
        self.assertIn("meta.json", [os.path.basename(path) for path in holding(cluster, instances["file"])])

        self.fails(FAILED, "secret", "delete", "db", "--yes", says="function file uses secret db")
        backup = os.path.join(cluster.folder, "backup")
        cluster.skep("backup", "create", backup)
        told = b"".join(cluster.skep(*args, "-o", "json").stdout for args in (
            ("secret", "list"), ("secret", "list", "db"), ("secret", "status"), ("function", "show", "variable"), ("why",)))
        self.assertIn(b"DATABASE_URL=db", told)
        self.assertNotIn(MARK.encode(), told + cluster.skep("metrics").stdout)
        self.assertEqual(holding(cluster), [])

    def test_a_snapshot_is_made_without_them(self) -> None:
        cluster = self.cluster
        set_secret(cluster, "warm", value(3))
        self.deploy("memory", "[warm]", snapshot="memory", scaling="{idle: 200ms}", resources="{cpu: 1, memory: 96Mi}")
        self.ask("memory")
        wait_for(lambda: any(row["state"] == "offered" for row in cluster.rows("snapshot", "list", "memory")), "a snapshot", DEADLINE)
        for number, origin in ((4, ("restored", "standby")), (5, ("standby",))):
            set_secret(cluster, "warm", value(number))

            def started() -> Any:
                wait_for(lambda: not cluster.ps("memory"), "no instance", DEADLINE)
                answer, call = self.ask("memory")
                return call["origin"] in origin and answer

            answer = wait_for(started, f"an instance of {origin}", DEADLINE)
            self.assertEqual(answer["at_restore"], {"warm": value(number)})
        # Why a hook failed goes into reports, but not into the agent's log.
        hook = "def after_restore():\n    raise ValueError('no way to ' + open('/run/secrets/warm').read())\ndef handle(p):\n    return 1\n"
        cluster.deploy_python("hook", hook, secrets="[warm]", snapshot="memory", resources="{cpu: 1, memory: 96Mi}")
        self.addCleanup(cluster.skep, "function", "delete", "hook", "--yes")
        self.ask("hook")
        why = wait_for(lambda: [row["why"] for row in cluster.rows("snapshot", "list", "hook") if "no way" in row["why"]], "the trial", DEADLINE)
        self.assertIn("no way to ***", why[0])
        self.assertNotIn("no way", cluster.log("n1"))
        self.assertEqual(holding(cluster), [])

    def test_code_that_looks_for_them_while_it_loads_gets_no_snapshot(self) -> None:
        cluster = self.cluster
        set_secret(cluster, "early", value(8))
        looks = [("cell", "os.path.exists('/run/secrets/early')", "early"), ("cell", "open('/run/secrets/early').read()", "early"),
                 ("cell", "os.system('ls /run/secrets')", "")]
        if os.path.exists(RUNSC):
            wait_for(lambda: cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", DEADLINE)
            looks.append(("gvisor", *looks[0][1:]))
        for number, (isolation, look, file) in enumerate(looks):
            with self.subTest(isolation=isolation, look=look):
                name = f"early{number}"
                cluster.deploy_python(name, f"import os\n{look}\ndef handle(p):\n    return 1\n", secrets="[early]", snapshot="memory",
                                      isolation=isolation, resources="{cpu: 1, memory: 96Mi}")
                self.ask(name)
                wait_for(lambda: any(row["state"] == "refused" for row in cluster.rows("snapshot", "list", name)), "the refusal", DEADLINE)
                for command in (("snapshot", "why"), ("why",)):
                    self.assertIn(f"looks for /run/secrets/{file} while it loads", cluster.skep(*command, name).stdout.decode())
                cluster.skep("function", "delete", name, "--yes")

    @unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
    def test_under_gvisor(self) -> None:
        cluster = self.cluster
        wait_for(lambda: cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", DEADLINE)
        cluster.skep("namespace", "create", "team")
        set_secret(cluster, "team/db", value(6))
        self.deploy("team/sandbox", "[db]", isolation="gvisor", resources="{cpu: 1, memory: 96Mi}")
        answer, call = self.ask("team/sandbox")
        self.assertEqual(answer["files"], {"db": value(6)})
        self.assertEqual(self.ask("team/sandbox", '"look"')[0][:3], ["0o100400", 1000, 1000])
        set_secret(cluster, "team/db", value(7))
        self.wait_current("team/db", 2)
        answer, later = self.ask("team/sandbox")
        self.assertEqual((answer["files"], later["instance"]), ({"db": value(7)}, call["instance"]))
        self.expect_masked("team/sandbox")
        self.fails(FAILED, "call", "team/sandbox", "--data", '"raise"', says=BOTH_HIDDEN)
        self.assertEqual(holding(cluster), [])

    def test_a_set_of_variables_reaches_each_runtime(self) -> None:
        cluster = self.cluster
        keys = "[{name: keys, variables: yes}]"
        set_secret(cluster, "keys", f"# the shop\r\nexport DATABASE_URL='{value(9)}'\r\n")
        isolations = ["cell"] + ["gvisor"] * os.path.exists(RUNSC)
        wait_for(lambda: len(isolations) == 1 or cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", DEADLINE)
        for isolation in isolations:
            with self.subTest(isolation=isolation):
                cluster.deploy_files("job", {}, command="[printenv, DATABASE_URL]", secrets=keys, isolation=isolation, **KEPT)
                self.assertEqual(cluster.skep("call", "job").stdout.decode().strip(), value(9))
                self.assertEqual(cluster.skep("exec", "job", "--", "printenv", "DATABASE_URL").stdout.decode().strip(), value(9))
                self.assertEqual(holding(cluster), [])
                cluster.skep("function", "delete", "job", "--yes")
        cluster.deploy_files("site", {}, server="[sh, -c, 'echo got $DATABASE_URL; exec python3 -m http.server $PORT']", secrets=keys,
                             trial=True, **KEPT)
        wait_for(lambda: b"got ***" in cluster.skep("logs", "site").stdout, "the masked value", DEADLINE)
        cluster.skep("function", "delete", "site", "--yes")
        self.deploy("plain", keys)
        self.assertEqual(self.ask("plain")[0]["variable"], value(9))
        self.fails(USAGE, "secret", "set", "keys", "--file", "-", input=b"A=1\nB='2\n", says="function plain needs variables: .*line 2: a quote")
        set_secret(cluster, "keys", json.dumps({"DATABASE_URL": value(10)}))
        wait_for(lambda: self.ask("plain")[0]["variable"] == value(10), "an instance with the new value", DEADLINE)

    def test_variables_are_set_after_a_restore(self) -> None:
        cluster = self.cluster
        set_secret(cluster, "later", f"KEY={value(11)}\n")
        settings = {"secrets": "[{name: later, variables: yes}]", "snapshot": "memory", "resources": "{cpu: 1, memory: 96Mi}"}
        hook = "import os\nKEY = None\ndef after_restore():\n    global KEY\n    KEY = os.environ['KEY']\ndef handle(p):\n    return KEY\n"
        cluster.deploy_python("late", hook, scaling="{idle: 200ms}", **settings)
        cluster.deploy_python("eager", "import os\nKEY = os.getenv('KEY')\ndef handle(p):\n    return KEY\n", **settings)
        for name in "late", "eager":
            self.addCleanup(cluster.skep, "function", "delete", name, "--yes")

        def restored() -> Any:
            wait_for(lambda: not cluster.ps("late"), "no instance", DEADLINE)
            answer, call = self.ask("late")
            return call["origin"] != "cold" and [answer]

        self.assertEqual(wait_for(restored, "a restored instance", DEADLINE), [value(11)])
        self.assertEqual(self.ask("eager")[0], value(11))
        wait_for(lambda: b"reads the variable KEY" in cluster.skep("why", "eager").stdout, "the reason for cold starts", DEADLINE)

    def test_what_cannot_be_is_refused(self) -> None:
        cluster = self.cluster
        files = {"main.py": READS}
        python = {"runtime": "python", "handler": "main.py:handle", "check": False}
        missing = cluster.deploy_files("lacks", files, secrets="[absent]", env="{API_TOKEN: abc}", **python)
        self.assertEqual(missing.returncode, FAILED)
        self.assertRegex(missing.stderr.decode(), r"(?s)env.API_TOKEN looks like a secret.*there is no secret absent; create it")
        self.fails(USAGE, "secret", "set", "db", says="--file")
        self.fails(USAGE, "secret", "set", "db", "--file", "-", input=b"", says="is empty")
        self.fails(USAGE, "secret", "set", "db", "--file", "-", input=b"x" * 32769, says="32768 bytes that a secret")
        self.assertIn(b"ends with a newline", cluster.skep("secret", "set", "default/spare", "--file", "-", input=b"a\n").stderr)
        cluster.skep("secret", "delete", "spare", "--yes")
        self.fails(FAILED, "secret", "set", "other/db", "--file", "-", input=b"a", says="no namespace is named other")
        self.fails(FAILED, "secret", "list", "spare", says="no secret is named spare")


class Restored(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def found_anew(self, seal: str) -> None:
        """The scheduler begins with an empty state, and with this line about its key."""
        cluster = self.cluster
        cluster.kill("s1")
        folder = os.path.join(cluster.data, "s1")
        shutil.rmtree(os.path.join(folder, "data"))
        os.mkdir(os.path.join(folder, "data"), 0o700)
        with open(os.path.join(folder, "config.yaml"), "r+", encoding="utf-8") as f:
            lines = [line for line in f if not line.startswith("seal:")]
            f.seek(0)
            f.truncate()
            f.writelines([seal, *lines])
        cluster.restart("s1")
        wait_for(lambda: any(row["leader"] and row["access_mode"] == "enforce" for row in cluster.status()), "its version and roles", DEADLINE)

    def test_a_backup_brings_them_into_a_sealed_cluster_only(self) -> None:
        cluster = self.cluster
        backup, key, other = (os.path.join(cluster.folder, name) for name in ("backup", "data/cluster.key", "other.key"))
        restore = ("backup", "restore", backup, "--yes", "--cluster-key", key, "--no-hold")
        set_secret(cluster, "db", value(1))
        set_secret(cluster, "db", value(2))
        cluster.deploy_python("file", READS, secrets="[db]", **SMALL)
        cluster.skep("backup", "create", backup)
        self.assertEqual(cluster.rows("backup", "verify", backup, "--cluster-key", key)[0]["secrets"], 1)
        cluster.kill("n1", signal.SIGTERM)

        self.assertNotIn(b"encryption: off", cluster.skep("cluster", "status").stdout)
        self.found_anew("seal: {cluster_key: none}\n")
        self.assertIn(b"encryption: off", cluster.skep("cluster", "status").stdout)
        self.fails(USAGE, "secret", "set", "db", "--file", "-", input=value(3).encode(), says="secrets need encryption at rest")
        self.fails(USAGE, *restore, says="the backup has secrets, which need encryption at rest")
        self.assertEqual(holding(cluster), [])

        cluster.skep("key", "create", other)
        self.found_anew(f'seal: {{cluster_key: "file:{other}"}}\n')
        wait_for(lambda: cluster.rows("key", "list"), "a data key")
        cluster.skep(*restore)
        cluster.restart("n1")
        self.assertEqual([row["version"] for row in cluster.rows("secret", "list", "db")], [1, 2])
        self.assertEqual(json.loads(cluster.call("file", "null"))["files"], {"db": value(2)})
        self.assertEqual(holding(cluster), [])


if __name__ == "__main__":
    unittest.main()
