"""A production cluster from its packages to its removal, with the commands of the manual, on hosts with systemd (machines.py).

usage: lifecycle.py BUILD_DIR

Each step builds on the one before, so the first failure ends the test and prints the hosts' journals.
"""
import contextlib
import functools
import http.server
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import unittest

import load
from machines import DEADLINE_S, MEMORY, SOURCE, WORKSTATION, Site, read, wait_for, write
from s3_server import Bucket

SCHEDULERS, AGENTS, POOL_HOST = ["s1", "s2", "s3"], ["n1", "n2"], "p1"
UP = ["cluster", "up", "prod", "--schedulers", ",".join(SCHEDULERS), "--agents", ",".join(AGENTS), "--web", "s1", "--packages", "first"]
LONG_COMMAND_S = 600
PROCESSES = "systemctl show --property MainPID skep-scheduler skep-agent skep-web"

# Prints whatever Skep has left on a host, other than its data.
LEFTOVERS = r"""
ps -eo comm,args | grep -E '^(skep|python)' || true
grep skep /proc/1/mounts | grep -v ' /run/cgroup/' || true
find /sys/fs/cgroup /run/cgroup -mindepth 1 -type d -name '*skep*' 2>/dev/null || true
ip -oneline link | grep -vE '^[0-9]+: (lo|host0)[:@]' || true
nft list tables
grep -H 1 /proc/sys/net/ipv4/conf/host0/forwarding || true
systemctl list-units --all --no-legend 'skep*'
find /etc/needrestart /etc/systemd /lib/systemd /usr/bin /usr/lib /run -maxdepth 3 -name '*skep*' ! -name '*.lock'
"""
# Replaces the programs of two services, as an update does. needrestart must restart only the agent.
NEEDRESTART = r"""
pid() { systemctl show --property MainPID --value "$1"; }
agent=$(pid skep-agent) instances=$(pid skep-instances)
for program in $(readlink "/proc/$agent/exe" "/proc/$instances/exe"); do
    cp -p "$program" "$program.new"
    mv "$program.new" "$program"
done
needrestart -l -r a
test "$(pid skep-agent)" != "$agent"
test "$(pid skep-instances)" = "$instances"
"""
# Prints the files that `skep host leave` should have deleted. A scheduler keeps its audit files, its code and its wrapped data keys.
DATA = r"find /etc/skep /var/lib/skep -type f | grep -vE '\.yaml\.left$|/left\.[0-9]+/(audit/|chunks/|raft/(lock|rejoin)$|keys\.wiped$)' || true"

check = unittest.TestCase()
check.maxDiff = None


class QuietFiles(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *_):
        pass


class Lifecycle:
    def __init__(self, build, cleanups):
        self.build, self.cleanups = build, cleanups
        self.home = cleanups.enter_context(tempfile.TemporaryDirectory(prefix="skep-hosts."))
        self.environ = {"PATH": f"{build}/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME": self.home, "TMPDIR": self.home, "USER": "alice", "LANG": "C.UTF-8"}
        self.site = Site(f"test-{os.getpid()}")
        self.hosts, self.versions = [], {}

    def skep(self, *words, **options):
        return self.site.run(["skep", *words], cwd=self.home, env=self.environ, **options).stdout

    def rows(self, *words):
        return json.loads(self.skep(*words, "-o", "json"))

    def nodes(self):
        return {row["name"]: row for row in self.rows("node", "list")}

    def wait(self, condition, what):
        return wait_for(condition, what, DEADLINE_S, 0.3)

    def boot(self, hosts, user_data=None):
        for host in hosts:
            self.site.boot(host, user_data)
            self.hosts.append(host)
        for host in hosts:
            self.site.wait_booted(host)

    def package(self, directory, *options):
        subprocess.run([f"{SOURCE}/deploy/build-packages.sh", "--from", self.build, *options, f"{self.home}/{directory}"], check=True,
                       env={**self.environ, "PATH": os.environ["PATH"], "DPKG_DEB_COMPRESSOR_TYPE": "none"}, stdout=subprocess.DEVNULL)
        self.versions[directory] = read(f"{self.home}/{directory}/Packages").partition("\nVersion: ")[2].split()[0]

    def serve(self, directory):
        """Returns the URL at which the hosts find the directory."""
        with self.site.network():
            server = http.server.ThreadingHTTPServer((WORKSTATION, 0), functools.partial(QuietFiles, directory=f"{self.home}/{directory}"))
        self.cleanups.enter_context(server)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.cleanups.callback(server.shutdown)
        return f"http://{WORKSTATION}:{server.server_port}/"

    def deploy(self, name, manifest, code):
        write(f"{self.home}/{name}/skep.yaml", manifest)
        write(f"{self.home}/{name}/main.py", code)
        self.skep("deploy", "--no-trial", name)

    def call_on(self, node):
        """Leaves an instance with a network of its own on the node."""
        name = f"on-{node}"
        self.deploy(name, f"name: {name}\nruntime: python\nhandler: main.py:handle\nstartup_timeout: 1m\ntimeout: 2m\nscaling: {{idle: 1h}}\n"
                          f"resources: {{cpu: 100m}}\nplacement: {{require: {{node: {node}}}}}\nnetwork: {{egress: ['{WORKSTATION}:9']}}\n",
                    "def handle(payload): return payload")
        check.assertEqual(self.skep("call", name, "--data", '"here"').strip(), '"here"')

    def expect_build(self, directory, nodes):
        version = self.versions[directory]
        self.skep("cluster", "status", "--wait")
        members = self.rows("cluster", "status")
        check.assertEqual({m["name"]: (m["role"], m["build"]) for m in members}, {name: ("voter", version) for name in SCHEDULERS})
        self.wait(lambda: all(self.nodes()[name]["state"] == "ready" for name in nodes), "the nodes are ready")
        check.assertEqual({name: self.nodes()[name]["build"] for name in nodes}, dict.fromkeys(nodes, version))
        self.wait(lambda: self.rows("cluster", "status")[0]["web_builds"].endswith(f"={version}"), "skep-web has the build")
        for host in SCHEDULERS + AGENTS:
            check.assertEqual(self.site.ssh(host, "dpkg-query -W -f '${Version} ' skep; skep version").stdout, f"{version} skep {version}\n")

    # ---- Steps ----

    def packages_have_the_version_of_their_programs(self):
        self.package("first")
        check.assertEqual(subprocess.check_output([f"{self.build}/bin/skep", "version"], text=True), f"skep {self.versions['first']}\n")
        self.package("second", "--version", self.versions["first"] + "+2")

    def hosts_boot(self):
        self.cleanups.callback(self.site.close)
        self.site.open()
        self.boot(SCHEDULERS + AGENTS)

    def cluster_up_makes_a_cluster_that_answers(self):
        self.skep(*UP, "--plan")
        self.site.ssh("s1", "! command -v skep")
        self.skep(*UP, timeout=LONG_COMMAND_S)
        self.expect_build("first", AGENTS)
        status = self.rows("cluster", "status")[0]
        check.assertEqual((status["encrypted"], status["access_mode"]), (True, "enforce"))
        self.deploy("echo", load.MANIFEST, load.CODE)
        check.assertEqual(self.skep("call", "echo", "--data", '"hello"').strip(), '"hello"')

    def a_scheduled_backup_reaches_the_bucket(self):
        with self.site.network():
            bucket = self.cleanups.enter_context(Bucket("backups", "AKIATEST", "secret", address=WORKSTATION))
        self.skep("backup", "schedule", "s3://backups/skep", "--endpoint", bucket.endpoint, "--credentials", "-",
                  input="aws_access_key_id = AKIATEST\naws_secret_access_key = secret\n")
        self.wait(lambda: any(key.endswith(".skepbackup") for key in list(bucket.objects)), "the bucket has a backup")
        self.skep("ca", "unpack", "prod.recovery", "--dir", "recovered")
        self.skep("backup", "verify", "latest", "--cluster-key", "recovered/cluster.key")

    def cluster_up_again_restarts_nothing(self):
        before = [self.site.ssh(host, PROCESSES).stdout for host in self.hosts]
        self.skep(*UP, timeout=LONG_COMMAND_S)
        check.assertEqual([self.site.ssh(host, PROCESSES).stdout for host in self.hosts], before)

    def a_host_joins_by_cloud_init(self):
        url = self.serve("first")
        self.skep("pool", "set", "cpu", "--external")
        self.boot([POOL_HOST], self.skep("ca", "token", "--role", "agent", "--pool", "cpu", "--uses", "5", "--cloud-init",
                                         "--apt-url", url, "--apt-key", "first/skep-archive-keyring.asc"))
        [node] = self.wait(lambda: [n for n in self.nodes().values() if n["name"].startswith("cpu-") and n["state"] == "ready"], "the pool has a node")
        check.assertEqual(node["build"], self.versions["first"])
        self.call_on(node["name"])
        self.wait(lambda: self.site.ssh(POOL_HOST, "test ! -e /etc/skep/join.token", check=False).returncode == 0, "the join token is deleted")

    def an_upgrade_under_load_fails_no_request(self):
        with load.Load(self.skep) as running:
            self.wait(lambda: running.calls or running.failures, "the load runs")
            self.skep("cluster", "upgrade", "--packages", "second", timeout=LONG_COMMAND_S)
        self.expect_build("second", AGENTS)
        self.skep("cluster", "finalize")

    def the_gateway_answers(self):
        token = self.skep("token", "create", "ci", "--role", "invoker", "--in", "default").strip()
        curl = ["curl", "--silent", "--fail", "--cacert", "recovered/ca.crt", "--header", f"Authorization: Bearer {token}", "--data", '"web"',
                "https://s1:8443/api/v1/functions/echo/call"]
        check.assertEqual(self.site.run(curl, cwd=self.home, env=self.environ).stdout, '"web"')

    def a_rebooted_agent_drains_and_returns(self):
        host = self.wait(lambda: [i["node"] for i in self.rows("ps", "echo") if i["node"] in AGENTS], "echo has an instance outside the pool")[0]
        with load.Load(self.skep) as running:
            self.wait(lambda: running.calls or running.failures, "the load runs")
            self.site.reboot(host)
            self.wait(lambda: {n["state"] for n in self.nodes().values()} == {"ready"}, "all nodes are ready")
        check.assertIn(f"node {host} is drained", self.site.ssh(host, "journalctl --boot -1 --unit skep-drain").stdout)
        self.call_on(host)

    def needrestart_spares_the_instances(self):
        self.site.ssh("n1", NEEDRESTART)
        self.call_on("n1")

    def hosts_that_leave_keep_nothing(self):
        self.call_on("n2")
        check.assertIn("skep-cell", self.site.ssh("n2", LEFTOVERS).stdout)
        for host in "n2", "s3":
            self.site.ssh(host, "skep host leave --yes")
            self.purge(host)
            check.assertEqual(self.site.ssh(host, DATA).stdout, "")
        check.assertNotIn("n2", self.nodes())
        self.skep("cluster", "status", "--wait")
        check.assertCountEqual([m["name"] for m in self.rows("cluster", "status")], ["s1", "s2"])
        self.skep("call", "echo", "--data", '"still"')

    def a_purge_without_leaving_stops_the_instances(self):
        self.call_on("n1")
        check.assertIn("skep-cell", self.site.ssh("n1", LEFTOVERS).stdout)
        self.purge("n1")

    def purge(self, host):
        self.site.ssh(host, "apt-get -y -q purge $(dpkg-query -W -f '${Package} ' 'skep*')")
        with contextlib.suppress(AssertionError):  # systemd removes a unit's cgroup a moment after the unit has stopped.
            wait_for(lambda: not self.site.ssh(host, LEFTOVERS).stdout, "nothing is left", 60, 0.3)
        check.assertEqual(self.site.ssh(host, LEFTOVERS).stdout, "")

    STEPS = [packages_have_the_version_of_their_programs, hosts_boot, cluster_up_makes_a_cluster_that_answers, a_scheduled_backup_reaches_the_bucket,
             cluster_up_again_restarts_nothing, a_host_joins_by_cloud_init, an_upgrade_under_load_fails_no_request, the_gateway_answers,
             a_rebooted_agent_drains_and_returns, needrestart_spares_the_instances, hosts_that_leave_keep_nothing, a_purge_without_leaving_stops_the_instances]

    def print_journals(self):
        for host in self.hosts:
            journal = ["journalctl", "--directory", f"{MEMORY}/{host}/root/var/log/journal", "--no-pager", "--lines", "60", "--output", "short-precise",
                       "--unit", "skep*", "--unit", "cloud-final"]
            print(f"---- {host} ----\n{self.site.run(journal, check=False).stdout}", flush=True)


def main(build, kind=Lifecycle):
    if os.geteuid() != 0:
        print("SKIP: booting hosts needs root")
        return 77
    with contextlib.ExitStack() as cleanups:
        lifecycle = kind(os.path.abspath(build), cleanups)
        for step in kind.STEPS:
            begun = time.monotonic()
            try:
                step(lifecycle)
            except Exception:
                lifecycle.print_journals()
                print(f"FAILED: {step.__name__}", flush=True)
                raise
            print(f"ok: {step.__name__} ({time.monotonic() - begun:.0f} s)", flush=True)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]) if len(sys.argv) == 2 else __doc__)
