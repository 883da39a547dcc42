"""skep support bundle: what it has, what it never has, and what it does when the cluster is broken."""

import json
import os
import pathlib
import signal
import stat
import subprocess
import tarfile
import tempfile

from cluster import FAILED, USAGE, ClusterCase, wait_for

LEAKY = """
import os, sys
def handle(payload):
    print("MARKER-log", os.environ["WORD"], os.environ["KEY"], flush=True)
    if payload == "MARKER-crash":
        print("time=1 level=info component=agent event=MARKER-forged", file=sys.stderr, flush=True)
        os._exit(3)
    if payload == "MARKER-raise":
        raise ValueError("MARKER-exception")
    return "MARKER-result"
"""
# The destination decides what a host does. `good` runs the script here, with the other programs of this directory.
SSH = """#!/bin/sh
while [ "$1" != -- ]; do shift; done
case $2 in
*good) exec sh -c "$3" ;;
*hung) echo $$ >>"${0%/*}/pids"; exec sleep 600 ;;
*) echo "ssh: connect to host $2: No route to host" >&2; exit 255 ;;
esac
"""
REQUESTS = ('time=1 level=info component=skep-web event=request function=f path=/MARKER-path\n'
            '{"time":"1","level":"info","component":"skep-web","event":"request","function":"f","path":"/MARKER-path"}')
# The newest lines come first, and the access log alone exceeds the limits.
JOURNALCTL = """#!/bin/sh
case $* in
*_TRANSPORT=stdout*) yes "$REQUESTS" | head -n 50000; cat "$LOG"; echo MARKER-stray
    echo 'time=1 event=renewal why="POST https://ann:MARKER-password@ca/MARKER-path failed"' ;;
*_PID=1*) echo 'systemd[1]: skep-agent.service: Main process exited' ;;
*) echo 'time=1 event=MARKER-journal' ;;
esac
"""


class BundleCase(ClusterCase):
    AGENTS = 1

    def setUp(self):
        self.folder = pathlib.Path(tempfile.mkdtemp(dir=self.cluster.folder))
        programs = {"ssh": SSH, "journalctl": JOURNALCTL, "systemctl": "#!/bin/sh\n", "skep": '#!/bin/sh\necho "checked: $*"; exit 1\n'}
        for name, text in programs.items():
            (self.folder / name).write_text(text)
            (self.folder / name).chmod(0o755)
        (self.folder / "tmp").mkdir()
        self.environ = {**self.cluster.environ, "PATH": f"{self.folder}:/usr/bin:/bin", "TMPDIR": str(self.folder / "tmp"), "LOG": f"{self.cluster.data}/n1/log",
                        "REQUESTS": REQUESTS}

    def bundle(self, *options, **variables):
        """The files by name, and the reasons for the missing files."""
        said = self.cluster.rows("support", "bundle", *options, env={**self.environ, **variables}, cwd=self.folder, timeout=180)[0]
        return self.unpack(said)

    def unpack(self, said):
        path = self.folder / said["file"]
        self.assertEqual((stat.S_IMODE(path.stat().st_mode), os.listdir(self.folder / "tmp")), (0o600, []))
        with tarfile.open(path) as archive:
            files = {member.name.removeprefix("skep-support/"): archive.extractfile(member).read().decode() for member in archive if member.isfile()}
        path.unlink()
        gaps = dict(line[3:].split("`: ", 1) for line in files["index.md"].splitlines() if line.startswith("- `"))
        self.assertEqual((said["files"], said["gaps"]), (len(files) - 1, len(gaps)))
        self.assertEqual([(name, line) for name, text in files.items() for line in text.splitlines() if "marker" in line.lower()], [])
        return files, gaps


class Healthy(BundleCase):
    def test_nothing_of_a_function_is_in_the_bundle(self):
        cluster = self.cluster
        cluster.skep("secret", "set", "db", "--file", "-", input=b"MARKER-secret")
        cluster.deploy_python("leaky", LEAKY, env="{WORD: MARKER-variable}", secrets="[{name: db, env: KEY}]", retries="{max: 1, backoff: 1ms}",
                              schedules="[{name: a, cron: '@every 2s', payload: '\"MARKER-raise\"'}]")
        cluster.deploy_python("broken", "raise ValueError('MARKER-start')", snapshot="memory", scaling="{min: 1}", check=False)
        cluster.deploy_files("args", {}, command="[sh, -c, 'echo $0 >&2; exit 1', MARKER-argument]")
        cluster.deploy_files("absent", {}, command="[MARKER-program]")
        cluster.deploy_files("server", {}, server="[/MARKER-server, MARKER-option]")
        self.assertIn(b"MARKER-result", cluster.call("leaky", '"MARKER-payload"'))
        for name, payload in (("leaky", "raise"), ("leaky", "crash"), ("broken", "payload"), ("args", "payload"), ("absent", "payload"), ("server", "payload")):
            self.fails(FAILED, "call", name, "--data", f'"MARKER-{payload}"')
        cluster.skep("spawn", "leaky", "--key", "MARKER-key", "--data", '"MARKER-raise"', "--wait", check=False)
        cluster.deploy_python("released", "def handle(_): pass")
        cluster.deploy_python("released", "raise ValueError('MARKER-canary')", release="{}", check=False)
        self.assertIn(b"MARKER-canary", cluster.skep("release", "status", "released").stdout)
        cluster.skep("exec", "leaky", "--", "echo", "MARKER-exec")
        cluster.skep("setting", "set", "work.hold", "see https://ann:MARKER-password@wiki/")
        cluster.skep("setting", "set", "builder.env.HF_TOKEN", "MARKER-token")
        self.assertIn(b"MARKER-token", cluster.skep("setting", "list").stdout)
        with open(self.environ["LOG"], "a") as log:
            print(REQUESTS, file=log)
        wait_for(lambda: b"MARKER-start" in cluster.skep("alerts", check=False).stdout, "the alert quotes the function", 120)
        self.assertIn(b"MARKER-exception", cluster.skep("function", "failures", "-o", "json").stdout)
        self.assertIn(b"MARKER-start", cluster.skep("why", "broken").stdout)

        files, gaps = self.bundle()
        self.assertEqual(gaps, {})
        self.assertRegex(files["summary.txt"], r"skep: \d.*\ncluster: healthy")
        self.assertIn("start_fails/broken", [row["alert"] for row in json.loads(files["alerts.json"])])
        self.assertEqual([row["name"] for row in json.loads(files["nodes.json"])], ["n1"])
        for name, text in (("decisions.json", "broken"), ("failures.json", "leaky"), ("releases.json", "released"),
                           ("settings.json", "https://[removed]@wiki/"), ("settings.json", "builder.env.HF_TOKEN"),
                           ("metrics.txt", "skep_agent_"), ("daemon-n1.log", "instance ended"), ("daemon-s1.log", "alert began")):
            self.assertIn(text, files[name], name)
        web = json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())
        self.assertFalse([name for name, text in files.items() if web["token"] in text or "PRIVATE KEY" in text])
        remote = {f"SKEP_{key.upper()}": web[key] for key in ("url", "ca", "token")}
        files, _ = self.bundle("--no-hosts", **remote)
        self.assertIn("broken", files["decisions.json"])
        if not os.path.exists("/etc/skep"):  # With that directory, the command would visit this machine.
            self.assertIn("names no host", self.bundle(SKEP_CONTEXTS=str(self.folder / "none.yaml"), **remote)[1]["host-*"])

    def test_no_message_of_a_pool_provider_is_in_the_bundle(self):
        cluster, log = self.cluster, self.folder / "runner.log"
        answer = json.dumps({"ok": False, "error": "denied", "message": 'the key (a) "MARKER-key" is wrong'})
        (self.folder / "provider").write_text(f"#!/bin/sh\ncat >/dev/null; printf '%s\\n' '{answer}'\n")
        cluster.skep("pool", "set", "cpu", "--min", "1", "--max", "1", "--option", "key=MARKER-option")
        self.addCleanup(cluster.skep, "pool", "delete", "cpu", "--yes", check=False)
        with log.open("w") as output:
            runner = subprocess.Popen([f"{cluster.programs}/skep", "pool", "run", "cpu", "--", "/bin/sh", self.folder / "provider"], env=cluster.environ,
                                      stderr=output)
        self.addCleanup(runner.wait)
        self.addCleanup(runner.kill)
        wait_for(lambda: b"MARKER-key" in cluster.skep("alerts", check=False).stdout, "the alert quotes the provider", 120)
        files, _ = self.bundle()
        for name in ("alerts.json", "decisions.json", "pools.json", "daemon-s1.log"):
            self.assertIn("(denied: [removed]", files[name], name)
        self.assertIn('error=denied message="[removed]"', self.bundle("--hosts", "good", LOG=str(log))[0]["host-good.log"])

    def test_hosts_that_do_not_answer_are_listed(self):
        (self.folder / "cluster.yaml").write_text("cluster: dev\nhosts: {schedulers: [a=good], agents: [a, dead]}\n")
        files, gaps = self.bundle("--file", "cluster.yaml", "--hosts", "hung", "--timeout", "10s")
        self.assertIn("component=skep-agent", files["host-a.log"])
        self.assertRegex(files["host-a-check.txt"], r"checked: host check --quick\n[^$]*Main process exited")
        self.assertEqual(gaps.keys(), {f"host-{name}{suffix}" for name in ("dead", "hung") for suffix in (".log", "-check.txt")})
        self.assertIn("No route to host", gaps["host-dead.log"])
        self.assertIn("did not answer", gaps["host-hung.log"])
        (self.folder / "journalctl").write_text("#!/bin/sh\necho 'No journal files were found.' >&2; exit 1\n")
        self.assertEqual(self.bundle("--hosts", "good")[1], {"host-good.log": "the journal has no lines of Skep: No journal files were found."})

    def test_a_check_that_hangs_costs_nothing_else(self):
        (self.folder / "skep").write_text("#!/bin/sh\ntrap '' TERM; echo began; exec sleep 600\n")
        files, gaps = self.bundle("--hosts", "good", "--timeout", "16s")
        self.assertEqual(gaps, {})
        self.assertRegex(files["host-good-check.txt"], r"(?s)began.*did not finish.*Main process exited")

    def test_a_signal_ends_the_wait_for_hosts(self):
        pids = self.folder / "pids"
        for number in (signal.SIGINT, signal.SIGTERM):
            pids.write_text("")
            with subprocess.Popen([f"{self.cluster.programs}/skep", "support", "bundle", "--hosts", "hung", "-o", "json"], env=self.environ, cwd=self.folder,
                                  stdout=subprocess.PIPE, preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as command:
                wait_for(lambda: len(pids.read_text().split()) == 2, "both connections are open", 60)
                command.send_signal(number)
                said = json.loads(command.communicate(timeout=180)[0])
            self.assertIn("interrupted", self.unpack(said[0])[1]["host-hung.log"])
            self.assertEqual([pid for pid in pids.read_text().split() if os.path.exists(f"/proc/{pid}")], [])

    def test_bad_options_write_nothing(self):
        before = sorted(os.listdir(self.folder))
        for code, options, says in ((FAILED, ["--to", "ssh"], "create ssh: File exists"), (FAILED, ["--to", "no/where"], "No such file"),
                                    (USAGE, ["--hosts", "a;b"], "not an ssh destination"), (USAGE, ["--since", "soon"], "--since"),
                                    (USAGE, ["--no-hosts", "--hosts", "good"], "excludes")):
            self.fails(code, "support", "bundle", *options, says=says, env=self.environ, cwd=self.folder)
        self.assertEqual((sorted(os.listdir(self.folder)), (self.folder / "ssh").read_text()), (before, SSH))


class Broken(BundleCase):
    SCHEDULERS = 3

    def test_without_a_leader_it_keeps_what_it_can_get(self):
        cluster = self.cluster
        leader, (frozen, left) = cluster.leader(), cluster.followers()
        cluster.kill(leader)
        os.kill(cluster.pid(frozen), signal.SIGSTOP)
        self.addCleanup(cluster.kill, frozen)
        wait_for(lambda: b"no leader" in cluster.skep("cluster", "status", check=False).stdout, "there is no leader", 60)
        files, gaps = self.bundle()
        self.assertEqual([row["name"] for row in json.loads(files["schedulers.json"]) if row["answered"]], [left])
        self.assertIn("no leader", gaps["nodes.json"])
        self.assertIn("skep_", files["metrics-scheduler.txt"])
        self.assertIn("time=", files[f"daemon-{leader}.log"])

        cluster.kill(left)
        files, gaps = self.bundle("--hosts", "good")
        self.assertEqual(files.keys(), {"index.md", "summary.txt", "host-good.log", "host-good-check.txt"})
        self.assertIn("schedulers.json", gaps)
        files, gaps = self.bundle("--hosts", "good", SKEP_CONTEXTS=str(self.folder / "none.yaml"))
        self.assertIn("no cluster is configured", gaps["alerts.json"])
        self.assertIn("host-good.log", files)
