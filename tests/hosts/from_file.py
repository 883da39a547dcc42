"""A production cluster from one file and the release archive, on hosts with systemd (machines.py).

usage: from_file.py BUILD_DIR
"""
import contextlib
import http.client
import json
import os
import socket
import ssl
import subprocess
import sys
import threading

import lifecycle
from lifecycle import AGENTS, LONG_COMMAND_S, POOL_HOST, PROCESSES, SCHEDULERS, check
from machines import SOURCE, SUBNET, WORKSTATION, read, write

import identity_providers
from s3_server import Bucket

GATEWAY, DOMAIN, LOGIN_PORT = f"{SUBNET}.11", "www.shop.test", 8400
FILE = """\
cluster: prod
hosts:
  schedulers: [s1, s2, s3]
  agents: [n1, n2]
  web: [s1]
  allow_faults: all
  web_certificate: s1.crt
  web_key: s1.key
  config:
    agent: {{labels: {{rack: a}}}}
    web: {{functions: {{access_log: yes}}}}
settings:
  isolation.interval: 0s
  functions.domain: fn.test
sso:
  issuer: {issuer}
  client: skep
  ca: provider/cert.pem
  url: https://s1:8443
  port: {port}
roles:
  publisher: [function.publish]
namespaces:
  shop:
    cpu: 4
    logs: journal
    access: {{developer: [group.devs], publisher: [group.devs]}}
domains:
  "*.fn.test": {{certificate: "*.fn.test.crt", key: "*.fn.test.key"}}
  {domain}: {{in: shop, certificate: {domain}.crt, key: {domain}.key}}
pools:
  cpu: {{external: yes}}
  spare: {{max: 0, provider: [skep-provider-local, --dir, /var/lib/skep/pool/machines]}}
backup: {{to: "s3://backups/skep", endpoint: "{endpoint}", credentials: s3.keys, every: 6h}}
exercises: [leader-killed]
"""
MANIFEST = f"""\
name: shop/app
runtime: python
handler: main.py:handle
startup_timeout: 1m
resources: {{cpu: 200m, memory: 128Mi}}
scaling: {{min: 2, concurrency: 8}}
placement: {{spread: node}}
web: {{login: none, hosts: [{DOMAIN}]}}
"""
CODE = """
def handle(payload, context):
    print("asked for", context.http.path, flush=True)
    return "open"
"""


class FromFile(lifecycle.Lifecycle):
    def certificate(self, name):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", f"/CN={name}", "-days", "90",
                        "-addext", f"subjectAltName=DNS:{name}", "-out", f"{name}.crt", "-keyout", f"{name}.key"], cwd=self.home, check=True,
                       capture_output=True)

    def up(self, *options, file="prod.yaml"):
        return [row for row in self.rows("cluster", "up", file, "--archive", self.archives["first"], *options) if row["action"] != "keep"]

    def rows(self, *words):
        return json.loads(self.skep(*words, "-o", "json", timeout=LONG_COMMAND_S))

    def get(self, path="/", host=DOMAIN, trust=DOMAIN):
        with self.site.network():
            plain = socket.create_connection((GATEWAY, 8443), 60)
        with contextlib.closing(http.client.HTTPConnection(host, 8443)) as connection:
            connection.sock = ssl.create_default_context(cafile=f"{self.home}/{trust}.crt").wrap_socket(plain, server_hostname=host)
            connection.request("GET", path)
            response = connection.getresponse()
            return response.status, response.read()

    @contextlib.contextmanager
    def https_load(self):
        answers, stopping = [], threading.Event()

        def repeat():
            while not stopping.wait(0.02):
                try:
                    answers.append(self.get())
                except Exception as error:
                    answers.append(repr(error))

        threads = [threading.Thread(target=repeat) for _ in range(3)]
        for thread in threads:
            thread.start()
        try:
            self.wait(lambda: answers, "the load runs")
            yield
        finally:
            stopping.set()
            for thread in threads:
                thread.join()
        print(len(answers), "requests", flush=True)
        check.assertEqual(set(answers), {(200, b'"open"')})

    def expect_build(self, directory, nodes):
        version = self.versions[directory]
        self.skep("cluster", "status", "--wait")
        check.assertEqual({m["build"] for m in self.rows("cluster", "status")} | {self.nodes()[name]["build"] for name in nodes}, {version})
        for host in SCHEDULERS + AGENTS:
            check.assertEqual(self.site.ssh(host, "skep version").stdout, f"skep {version}\n")

    # ---- Steps ----

    def archives_are_built(self):
        first = subprocess.check_output([f"{self.build}/bin/skep", "version"], text=True).split()[1]
        self.versions = {"first": first, "second": f"{first}+2"}
        self.archives = {name: subprocess.check_output([f"{SOURCE}/deploy/build-archive.py", "--from", self.build, "--version", version,
                                                        f"{self.home}/archives"], text=True).strip() for name, version in self.versions.items()}

    def one_command_makes_the_cluster(self):
        with self.site.network():
            self.provider = identity_providers.OidcProvider(f"{self.home}/provider", WORKSTATION)
            self.cleanups.callback(self.provider.stop)
            self.provider.start("https://s1:8443/login", f"http://127.0.0.1:{LOGIN_PORT}/login")
            self.bucket = self.cleanups.enter_context(Bucket("backups", "AKIATEST", "secret", address=WORKSTATION))
        write(f"{self.home}/s3.keys", "aws_access_key_id = AKIATEST\naws_secret_access_key = secret\n")
        for name in "s1", DOMAIN, "*.fn.test":
            self.certificate(name)
        write(f"{self.home}/prod.yaml", FILE.format(issuer=self.provider.issuer, port=LOGIN_PORT, domain=DOMAIN, endpoint=self.bucket.endpoint))
        check.assertEqual(self.site.run(["skep", "cluster", "up", "prod.yaml", "--archive", self.archives["first"], "--plan"], check=False,
                                        cwd=self.home, env=self.environ).returncode, 1)
        self.site.ssh("s1", "! command -v skep")
        self.up()
        self.expect_build("first", AGENTS)
        check.assertIn("rack=a", self.rows("node", "show", "n2")[0]["labels"])
        self.site.ssh("s1", "systemctl is-active skep-exercise@leader-killed.timer")
        self.wait(lambda: "taking orders" in self.site.ssh("s1", "journalctl --unit skep-pool@spare").stdout, "the pool has a runner")

    def a_developer_logs_in_deploys_and_opens_the_url(self):
        laptop = {**self.environ, "HOME": f"{self.home}/laptop"}
        os.mkdir(laptop["HOME"])
        command = self.site.command(["skep", "login", "https://s1:8443", "--ca", "s1.crt", "--no-browser"], self.home)
        with subprocess.Popen(command, env=laptop, text=True, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as login:
            try:
                said = []
                url = next((line for line in login.stdout if said.append(line) or line.startswith("http")), None)
                check.assertIsNotNone(url, said)
                with self.site.network():
                    identity_providers.Session().send(self.provider.sign_in(url.strip(), "dan", "devs"))
                check.assertEqual(login.wait(LONG_COMMAND_S), 0, login.stdout.read())
            finally:
                login.kill()
        write(f"{self.home}/app/skep.yaml", MANIFEST)
        write(f"{self.home}/app/main.py", CODE)
        check.assertIn(f"https://{DOMAIN}:8443", self.site.run(["skep", "deploy", "app"], cwd=self.home, env=laptop).stdout)
        self.wait(lambda: self.get("/first") == (200, b'"open"'), "the URL answers")
        check.assertEqual(self.get("/", "app--shop.fn.test", "*.fn.test"), (200, b'"open"'))
        self.wait(lambda: any("asked for /first" in self.site.ssh(host, "journalctl SKEP_FUNCTION=shop/app").stdout for host in AGENTS), "the journal")
        self.wait(lambda: any(key.endswith(".skepbackup") for key in list(self.bucket.objects)), "the bucket has a backup")

    def a_second_run_and_an_export_change_nothing(self):
        before = [self.site.ssh(host, PROCESSES).stdout for host in self.hosts]
        check.assertEqual(self.up(), [])
        check.assertEqual([self.site.ssh(host, PROCESSES).stdout for host in self.hosts], before)
        write(f"{self.home}/exported.yaml", self.skep("cluster", "export"))
        check.assertEqual(self.up("--plan", "--prune", file="exported.yaml"), [])

    def a_host_of_a_pool_installs_the_archive(self):
        archive = self.archives["first"]
        self.boot([POOL_HOST], self.skep("ca", "token", "--role", "agent", "--pool", "cpu", "--cloud-init",
                                         "--archive-url", self.serve("archives") + os.path.basename(archive).replace("+", "%2B"),
                                         "--archive-sha256", read(f"{archive}.sha256").split()[0]))
        [node] = self.wait(lambda: [n for n in self.nodes().values() if n["name"].startswith("cpu-") and n["state"] == "ready"], "the pool has a node")
        self.call_on(node["name"])

    def an_upgrade_and_a_rollback_fail_no_request(self):
        with self.https_load():
            self.skep("cluster", "upgrade", "--archive", self.archives["second"], timeout=LONG_COMMAND_S)
            self.expect_build("second", AGENTS)
            self.skep("cluster", "upgrade", "--version", self.versions["first"], "--no-backup", timeout=LONG_COMMAND_S)
        self.expect_build("first", AGENTS)

    def a_removed_archive_leaves_nothing(self):
        self.call_on("n2")
        self.site.ssh("n2", "skep host leave --yes; /usr/local/lib/skep/current/install --remove")
        self.wait(lambda: not self.site.ssh("n2", lifecycle.LEFTOVERS + "find /usr/local -name '*skep*'").stdout, "nothing is left")

    STEPS = [archives_are_built, lifecycle.Lifecycle.hosts_boot, one_command_makes_the_cluster, a_developer_logs_in_deploys_and_opens_the_url,
             a_second_run_and_an_export_change_nothing, a_host_of_a_pool_installs_the_archive, an_upgrade_and_a_rollback_fail_no_request,
             lifecycle.Lifecycle.needrestart_spares_the_instances, a_removed_archive_leaves_nothing]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if "VERSION_CODENAME=bookworm" not in read("/etc/os-release") or not os.path.isdir(identity_providers.NODE_MODULES):
        print("SKIP: needs Debian 12, where the archive is built, and oidc-provider")
        sys.exit(77)
    sys.exit(lifecycle.main(sys.argv[1], FromFile))
