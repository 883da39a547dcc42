"""Types the commands of docs/operate/replace-ca.md. Each host is a directory, as in host_test, behind stand-ins for ssh and sudo."""

import http.client
import json
import os
import re
import shutil
import ssl
import tempfile
import unittest
from pathlib import Path
from subprocess import PIPE

import cluster
from cluster import BIN, BROKEN, DONE, reserve_port, run, wait_for

PAGE = Path(__file__).resolve().parents[3] / "docs/operate/replace-ca.md"
HOSTS = ("s1", "n1")
HANDLER = 'def handle(payload):\n    return payload + open("/run/secrets/db", "rb").read()\n'
SSH = 'export SKEP_HOST_ROOT="$HOME/$1" && shift && cd "$SKEP_HOST_ROOT" && PATH="$PWD:$PATH" exec "$@"'
# Gives each daemon the name of its host and a port of this test. Only the gateway's token has a name.
SUDO = """
host=${{SKEP_HOST_ROOT##*/}}
case "$host $2 $3" in
"s1 host init") exec "$@" --name s1 --address 127.0.0.1:{scheduler} ;;
"s1 host join") exec "$@" --address 127.0.0.1:{web} ;;
"n1 host join") exec "$@" --name {node} --address 127.0.0.1:{agent} ;;
esac
exec "$@"
"""


def script(path, text):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


class ReplaceCa(unittest.TestCase):
    def setUp(self):
        if os.geteuid() != 0:
            self.skipTest("cells need root")
        self.home = Path(tempfile.mkdtemp(prefix="skep-e2e."))
        self.home.chmod(0o755)
        self.addCleanup(shutil.rmtree, self.home)
        self.ports = {role: reserve_port() for role in ("scheduler", "web", "agent")}
        self.environ = {**os.environ, "HOME": str(self.home), "SKEP_CONTEXTS": str(self.home / "alice/contexts.yaml"),
                        "PATH": f"{self.home}/bin:{BIN}:{os.environ['PATH']}"}
        script(self.home / "bin/ssh", SSH)
        script(self.home / "bin/sudo", SUDO.format(node=f"host{os.getpid()}", **self.ports))
        for host in HOSTS:
            script(self.home / host / "systemctl", f'exec /usr/bin/python3 -IS {Path(cluster.__file__).with_name("fake_systemctl.py")} "$@"')
            (self.home / host / "etc/skep").mkdir(parents=True)
        self.addCleanup(self.power_off)

    def power_off(self):
        for host, unit in ("n1", "agent"), ("s1", "web"), ("s1", "scheduler"):
            self.enter(f"ssh {host} systemctl stop skep-{unit}")
        run([f"{BIN}/skep-agent", "stop-instances", "--data", self.home / "n1/var/lib/skep/agent"])
        for log in self.home.glob("*/*.log"):
            self.assertNotRegex(log.read_text(errors="replace"), BROKEN)

    def attempt(self, command):
        return run(["bash", "-o", "pipefail", "-c", command], env=self.environ, cwd=self.home, timeout=300)

    def enter(self, command):
        done = self.attempt(command)
        self.assertEqual(done.returncode, DONE, f"{command}\n{done.stdout.decode()}{done.stderr.decode()}")
        return done.stdout.decode().strip()

    def rows(self, command):
        return json.loads(self.enter(f"{command} -o json"))

    def api_status(self, token, ca):
        context = ssl.create_default_context(cafile=self.home / ca)
        connection = http.client.HTTPSConnection("127.0.0.1", self.ports["web"], context=context, timeout=60)
        self.addCleanup(connection.close)
        connection.request("GET", "/api/v1/functions", headers={"Authorization": f"Bearer {token}"})
        with connection.getresponse() as response:
            return response.status

    def install(self):
        (self.home / "n1/etc/skep/agent.yaml").write_text("gvisor: {enabled: off}\n")
        (self.home / "greet").mkdir()
        (self.home / "greet/main.py").write_text(HANDLER)
        (self.home / "greet/skep.yaml").write_text("name: greet\nruntime: python\nhandler: main.py:handle\nsecrets: [db]\n")
        self.enter("ssh s1 sudo skep host init --cluster prod --root alice | skep join --token-file - --name alice")
        self.enter("mv s1/prod.recovery .")
        self.enter("skep ca token --role agent | ssh n1 sudo skep host join --token-file -")
        self.enter("skep ca token --role web --name s1 | ssh s1 sudo skep host join --token-file -")
        self.enter("printf hunter2-hunter2 | skep secret set db --file - && skep deploy --no-trial greet")

    def as_holder(self, folder, ca):
        """The start of a command line that uses the certificate in the directory, and trusts that CA."""
        path = self.home / folder / "contexts.yaml"
        path.write_text(f'current: prod\ncontexts:\n  - {{name: prod, schedulers: ["127.0.0.1:{self.ports["scheduler"]}"], ca: {self.home / ca}, '
                        f"cert: {self.home / folder}/cert.pem, key: {self.home / folder}/key.pem}}\n")
        path.chmod(0o600)
        return f"SKEP_CONTEXTS={path} skep"

    def refusals(self):
        return sum(map(float, re.findall(r"^skep_link_refused_total\S* (\S+)$", self.enter("skep metrics"), re.M)))

    def test_the_data_survives_and_no_old_credential_does(self):
        self.install()
        finished = self.enter("skep spawn greet --data finished-")
        self.assertEqual(self.enter(f"skep result {finished} --wait"), "finished-hunter2-hunter2")
        self.enter("skep setting set work.hold test")
        queued = self.enter("skep spawn greet --data queued-")

        # What a thief of the recovery file can make, each of which works.
        self.enter("skep ca unpack prod.recovery --dir stolen && skep ca issue user alice --cluster prod --dir stolen --out forged")
        thief = self.as_holder("forged", "stolen/ca.crt")
        api_token = self.enter(f"{thief} token create backdoor --role viewer --in default")
        self.enter(f"{thief} ca token --role user --name mallory --grant root@cluster --valid 24h > join-token")
        self.enter(f"{thief} access grant eve root --in cluster --reason backdoor")
        self.assertEqual(self.api_status(api_token, "stolen/ca.crt"), 200)

        commands = re.findall(r"^    (\S.*)$", PAGE.read_text(encoding="utf-8"), re.M)
        self.assertGreater(len(commands), 10)
        for command in commands:
            self.enter(command)

        self.assertEqual(self.enter(f"skep result {finished}"), "finished-hunter2-hunter2")
        self.assertEqual(self.enter(f"skep result {queued} --wait"), "queued-hunter2-hunter2")
        self.assertEqual(self.enter("skep call greet --data called-"), "called-hunter2-hunter2")
        self.enter("skep evidence verify old-evidence --ca OLD/ca.crt")
        recorded = [json.loads(line) for line in (self.home / "old-evidence/audit/records.jsonl").read_text().splitlines()]
        self.assertLessEqual({"function.deploy", "api_token.create", "token.create"}, {record["action"] for record in recorded})

        self.enter("skep ca unpack new.recovery --dir NEW")
        for key in "ca.key", "cluster.key":
            self.assertNotEqual((self.home / "NEW" / key).read_text(), (self.home / "OLD" / key).read_text())
        self.assertEqual(self.api_status(api_token, "NEW/ca.crt"), 401)
        self.assertEqual([row["user"] for row in self.rows("skep access list")], ["alice"])
        self.assertNotIn("mallory", self.enter("skep ca list tokens -o json"))
        # The thief trusts the new CA, so it is the scheduler that refuses. These commands would try again for a long time.
        before = self.refusals()
        with cluster.spawn(["bash", "-c", f"{self.as_holder('forged', 'NEW/ca.crt')} whoami"], env=self.environ, stdout=PIPE, stderr=PIPE) as asking:
            wait_for(lambda: self.refusals() > before, "the scheduler refuses the old certificate")
            asking.kill()
            self.assertEqual(asking.communicate()[0], b"")
        self.assertNotEqual(self.attempt("SKEP_CONTEXTS=mallory/contexts.yaml skep join --token-file join-token --name mallory").returncode, DONE)
        self.assertNotIn("mallory", self.enter("skep user list"))
