"""The EC2 provider, with Debian's aws against moto. The test process enters a network namespace with loopback alone, and aws gets an
endpoint there, made-up keys, empty configuration files and no metadata service, so nothing can reach a real cloud.

moto ignores client tokens and has no quotas: pools_test.py checks how the provider translates EC2's errors."""

import base64
import ctypes
import http.server
import os
import re
import signal
import socket
import subprocess
import tempfile
import threading
import unittest
import urllib.parse
import urllib.request
from pathlib import Path

from cluster import BIN, HOLD, ClusterCase, free_ports, run, spawn, wait_for
from provider_contract import ProviderContract

AWS, MOTO = "/usr/bin/aws", "/var/cache/skep-moto"
CLONE_NEWNET = 0x40000000
REGION, IMAGE = "us-east-1", "ami-12c6146b"
ORDER_SECONDS = 180  # Each run of aws takes seconds of CPU time.
MANUAL = Path(__file__).resolve().parents[3] / "docs/operate/pool-providers.md"


def setUpModule():
    if os.geteuid() != 0 or not os.path.exists(AWS) or not os.path.exists(f"{MOTO}/complete"):
        raise unittest.SkipTest("needs root, aws and moto")
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "unshare")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


def stop(process):
    process.terminate()
    process.wait()


def script_under(heading: str) -> str:
    return re.findall(rf"### {heading}\n.*?```sh\n(.*?)```", MANUAL.read_text(), re.S)[0]


class Metadata(http.server.BaseHTTPRequestHandler):
    """IMDSv2, with a spot notice once `notice` is set."""

    notice, asked = threading.Event(), threading.Semaphore(0)

    def answer(self, status: int, body: bytes) -> None:
        self.send_response_only(status)
        self.end_headers()
        self.wfile.write(body)

    def do_PUT(self) -> None:
        self.answer(200 if self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"] else 400, b"session")

    def do_GET(self) -> None:
        if self.headers["X-aws-ec2-metadata-token"] != "session":
            self.answer(401, b"")
        elif self.path == "/latest/meta-data/spot/instance-action" and self.notice.is_set():
            self.answer(200, b'{"action": "terminate", "time": "2027-01-31T08:30:00Z"}')
        else:
            self.answer(404, b"Not Found")
            self.asked.release()


class Ec2(ProviderContract, ClusterCase):
    AGENTS = 0
    OPTIONS = {"image": IMAGE, "type": "m5.large"}

    @classmethod
    def prepare(cls):
        home = cls.enterClassContext(tempfile.TemporaryDirectory())
        (cls.port,) = free_ports(1)
        cls.environ = {"PATH": "/usr/bin:/bin", "HOME": home, "SKEP_CONTEXTS": cls.cluster.contexts, "AWS_EC2_METADATA_DISABLED": "true",
                       "AWS_ACCESS_KEY_ID": "made-up", "AWS_SECRET_ACCESS_KEY": "made-up",
                       "AWS_CONFIG_FILE": os.devnull, "AWS_SHARED_CREDENTIALS_FILE": os.devnull}
        cls.command = [os.path.join(BIN, "skep-provider-ec2"), "--aws", AWS, "--region", REGION, "--endpoint-url", f"http://127.0.0.1:{cls.port}"]
        cls.moto = spawn([f"{MOTO}/bin/moto_server", "-H", "127.0.0.1", "-p", cls.port], env=cls.environ,
                         stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        cls.addClassCleanup(stop, cls.moto)

        def listens():
            with socket.socket() as s:
                return s.connect_ex(("127.0.0.1", cls.port)) == 0

        wait_for(listens, "moto listens", ORDER_SECONDS)

    @classmethod
    def tearDownClass(cls):
        stop(cls.moto)  # The cluster's check for leftovers would find it.
        super().tearDownClass()

    def ec2(self, action, parameters):
        """Asks moto without the cost of aws, and returns its XML."""
        request = urllib.request.Request(
            f"http://127.0.0.1:{self.port}/", urllib.parse.urlencode({"Action": action, "Version": "2016-11-15", **parameters}).encode(),
            {"Authorization": f"AWS4-HMAC-SHA256 Credential=made-up/20200101/{REGION}/ec2/aws4_request, SignedHeaders=host, Signature=0"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=ORDER_SECONDS) as response:
            return response.read().decode()

    def add_twins(self, machine):
        parameters = {"ImageId": IMAGE, "MinCount": 2, "MaxCount": 2, "TagSpecification.1.ResourceType": "instance"}
        for n, (key, value) in enumerate({"cluster": "one", "pool": "cpu", "machine": machine}.items(), 1):
            parameters |= {f"TagSpecification.1.Tag.{n}.Key": f"skep:{key}", f"TagSpecification.1.Tag.{n}.Value": value}
        self.ec2("RunInstances", parameters)

    def boot(self, user_data):
        """Plays the machine: runs its user data in a mount namespace with a directory as /etc, then does what skep-join.service does."""
        root = os.path.join(self.cluster.folder, "machine")
        for name in ("etc", "bin"):
            os.makedirs(f"{root}/{name}")
        for name, text in (("user-data", user_data), ("bin/systemctl", b'#!/bin/sh\necho "$@"\n')):
            with open(f"{root}/{name}", "wb") as f:
                f.write(text)
            os.chmod(f.name, 0o700)
        done = run(["unshare", "--mount", "--propagation", "private", "sh", "-ec", 'mount --bind "$0/etc" /etc; exec "$0/user-data"', root],
                   env={"PATH": f"{root}/bin:/usr/bin:/bin"})
        self.assertRegex(done.stdout, rb"^start .*skep-join\.service\n", done.stderr)

        folder = os.path.join(self.cluster.data, "ec2")
        os.mkdir(folder)
        with open(f"{folder}/config.yaml", "w", encoding="ascii") as f:
            f.write("gvisor: {enabled: off}\n")
        done = run([os.path.join(BIN, "skep-agent"), "join", "--token-file", f"{root}/etc/skep/join.token", "--data", f"{folder}/data",
                    "--config-out", f"{folder}/config.yaml"])
        self.assertEqual(done.returncode, 0, done.stderr)
        self.cluster.adopt("agent", "ec2", self.cluster.spawn_daemon("agent", "ec2"))
        os.symlink(f"{folder}/config.yaml", f"{root}/etc/skep/agent.yaml")

    def interrupt(self, node: str) -> None:
        """Runs the manual's script on the machine of `boot`. The node drains on the notice and not before, and a running invocation finishes."""
        cluster = self.cluster
        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Metadata))
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        self.addCleanup(server.shutdown)
        watcher = spawn(["sh", "-c", script_under("Drain on a spot notice"), "skep-spot-drain", f"http://127.0.0.1:{server.server_port}", "0.2"],
                        env={**self.environ, "PATH": f"{BIN}:/usr/bin:/bin", "SKEP_HOST_ROOT": f"{cluster.folder}/machine"}, stdout=subprocess.DEVNULL)
        self.addCleanup(stop, watcher)
        cluster.deploy_python("work", HOLD + "def handle(gate):\n    hold(gate)\n    return gate\n", timeout="10m")
        invocation = cluster.skep("spawn", "work", "--data", '"notice"').stdout.decode().strip()
        wait_for(lambda: cluster.holding("work", "notice"), "the invocation runs")
        for _ in range(2):
            self.assertTrue(Metadata.asked.acquire(timeout=ORDER_SECONDS))
        self.assertEqual(cluster.nodes()[node]["state"], "ready")
        Metadata.notice.set()
        wait_for(lambda: cluster.nodes()[node]["state"] == "draining", "the drain")
        cluster.release("work", "notice")
        self.assertEqual(cluster.skep("result", invocation, "--wait").stdout.strip(), b'"notice"')
        self.assertEqual(watcher.wait(ORDER_SECONDS), 0)

    def test_the_manuals_launch_template_gives_a_large_disk_in_the_first_subnet(self) -> None:
        environ = {**self.environ, "AWS_DEFAULT_REGION": REGION, "AMI": IMAGE}
        aws = f'aws() {{ {AWS} --endpoint-url http://127.0.0.1:{self.port} "$@"; }}\n'
        done = run(["sh", "-ec", aws + script_under("A launch template for GPU pools")], env=environ, timeout=ORDER_SECONDS)
        self.assertEqual(done.returncode, 0, done.stderr)
        subnets = re.findall(r"<subnetId>([^<]*)<", self.ec2("DescribeSubnets", {}))[1:3]
        self.OPTIONS = {"launch_template": "skep-gpu:1", "type": "g6.2xlarge", "subnet": ",".join(subnets)}
        added = self.ask("add", "large-a", pool="large")
        self.assertTrue(added["ok"], added)
        described = self.ec2("DescribeInstances", {"InstanceId.1": added["id"]})
        for element in (f"<imageId>{IMAGE}<", "<instanceType>g6.2xlarge<", f"<subnetId>{subnets[0]}<", "<httpTokens>required<"):
            self.assertIn(element, described)
        (volume,) = re.findall(r"<volumeId>([^<]*)<", described)
        self.assertIn("<size>200<", self.ec2("DescribeVolumes", {"VolumeId.1": volume}))

    def test_an_instance_joins_by_its_user_data_and_is_terminated_with_its_pool(self):
        cluster = self.cluster
        self.ec2("CreateLaunchTemplate", {"LaunchTemplateName": "nodes", "LaunchTemplateData.ImageId": IMAGE})
        options = ("launch_template=nodes:1", "type=m5.large", "spot=yes")
        cluster.skep("pool", "set", "cloud", "--min", 1, "--max", 1, *(f"--option={option}" for option in options))
        runner = cluster.start_skep("pool", "run", "cloud", "--", *self.command, env=self.environ)
        self.addCleanup(runner.wait)
        self.addCleanup(runner.send_signal, signal.SIGTERM)
        (machine,) = wait_for(lambda: [m for m in cluster.rows("pool", "show", "cloud")[0]["machine_list"] if m["id"]], "an instance", ORDER_SECONDS)

        described = self.ec2("DescribeInstances", {"InstanceId.1": machine["id"]})
        for element in (f"<imageId>{IMAGE}<", "<instanceType>m5.large<", "<instanceLifecycle>spot<", f"<value>{machine['name']}<"):
            self.assertIn(element, described)
        attribute = self.ec2("DescribeInstanceAttribute", {"InstanceId": machine["id"], "Attribute": "userData"})
        self.boot(base64.b64decode(re.search(r"<value>([^<]*)</value>", attribute)[1]))
        wait_for(lambda: cluster.nodes().get(machine["name"], {}).get("state") == "ready", "the machine's node", ORDER_SECONDS)
        cluster.deploy_python("echo", "def handle(payload):\n    return payload\n")
        self.assertEqual(cluster.call("echo", '"from EC2"').strip(), b'"from EC2"')
        self.interrupt(machine["name"])

        cluster.skep("pool", "delete", "cloud", "--yes")
        self.assertEqual(runner.wait(ORDER_SECONDS), 0)
        self.assertIn("<name>terminated</name>", self.ec2("DescribeInstances", {"InstanceId.1": machine["id"]}))
        self.assertEqual(cluster.nodes(), {})
