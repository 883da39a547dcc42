"""`egress: internet` on a machine of its own (a network namespace), with a wire to a world that has a DNS server and HTTP servers.
The world's public address is of 203.0.113.0/24, which RFC 5737 sets aside for documents."""

import ctypes
import http.server
import json
import os
import signal
import socket
import socketserver
import threading
import unittest

from cluster import ClusterCase, wait_for
from egress_test import CLONE_NEWNET, CLONE_NEWNS, MS_PRIVATE, MS_REC, checked, command

OWN, PRIVATE, PUBLIC, OWN_PUBLIC = "10.77.0.1", "10.77.0.2", "203.0.113.5", "203.0.113.9"
HOSTS = {b"\x06models\x04test\x00": PUBLIC, b"\x08intranet\x04test\x00": PRIVATE}
PORTS = 80, 443, 8080

FETCH = """
import errno, socket, urllib.error, urllib.request
def fetch(url):
    try:
        return urllib.request.urlopen(url, timeout=30).read().decode()
    except urllib.error.URLError as e:
        return "no name" if isinstance(e.reason, socket.gaierror) else errno.errorcode[e.reason.errno]
def asks(server):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        s.settimeout(30)
        s.connect((server, 53))
        s.send(bytes(12) + b"\\0\\0\\1\\0\\1")
        try:
            return bool(s.recv(512))
        except OSError:
            return False
def handle(p):
    return [fetch(what) if what.startswith("http") else asks(what) for what in p]
"""

libc = ctypes.CDLL(None, use_errno=True)


class Page(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: 7\r\n\r\nweights")


class Names(socketserver.BaseRequestHandler):
    def handle(self):
        query, server = self.request
        end = query.index(0, 12) + 1
        address = HOSTS.get(query[12:end]) if query[end:end + 2] == b"\0\1" else None
        record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address) if address else b""
        head = query[:2] + b"\x81\x80\0\1\0" + bytes([bool(address)]) + bytes(4)
        server.sendto(head + query[12:end + 4] + record, self.client_address)


def serve(*servers):
    for server in servers:
        threading.Thread(target=server.serve_forever, daemon=True).start()


def world():
    with open("/run/netns/world", "rb") as f:
        checked(libc.setns(f.fileno(), CLONE_NEWNET), "setns")
    serve(socketserver.UDPServer((PRIVATE, 53), Names), *(socketserver.ThreadingTCPServer(("", port), Page) for port in PORTS))


def resolver_is(*addresses):
    with open("/run/resolv.conf", "w", encoding="ascii") as f:
        f.writelines(f"nameserver {address}\n" for address in addresses)


def setUpModule():
    if os.geteuid() != 0:
        raise unittest.SkipTest("networks need root")
    checked(libc.unshare(CLONE_NEWNET | CLONE_NEWNS), "unshare")
    checked(libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None), "mount")
    target = os.path.realpath("/etc/resolv.conf")
    command("mount", "-t", "tmpfs", "-o", "size=1m", "none", "/run")  # `ip netns` keeps its names there
    resolver_is("127.0.0.53", PRIVATE)
    if target.startswith("/run/") and target != "/run/resolv.conf":
        os.makedirs(os.path.dirname(target), exist_ok=True)
        os.link("/run/resolv.conf", target)
    else:
        command("mount", "--bind", "/run/resolv.conf", target)
    command("ip", "netns", "add", "world")
    command("ip", "link", "set", "lo", "up")
    command("ip", "link", "add", "wire", "type", "veth", "peer", "name", "eth0", "netns", "world")
    for address in f"{OWN}/24", f"{OWN_PUBLIC}/32":
        command("ip", "address", "add", address, "dev", "wire")
    command("ip", "link", "set", "wire", "up")
    for address in f"{PRIVATE}/24", f"{PUBLIC}/32":
        command("ip", "-n", "world", "address", "add", address, "dev", "eth0")
    command("ip", "-n", "world", "link", "set", "eth0", "up")
    command("ip", "route", "add", "default", "via", PRIVATE)
    thread = threading.Thread(target=world)
    thread.start()
    thread.join()
    serve(socketserver.UDPServer((OWN, 53), Names), socketserver.ThreadingTCPServer((OWN_PUBLIC, 80), Page))


class Internet(ClusterCase):
    AGENTS, GVISOR = 1, True

    def deploy(self, name, egress, **settings):
        self.cluster.deploy_python(name, FETCH, network=f"{{egress: {egress}}}", resources="{cpu: 200m, memory: 64Mi}", **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")

    def get(self, name, *what):
        return json.loads(self.cluster.call(name, json.dumps(what)))

    def node(self):
        return self.cluster.rows("node", "show", "n1")[0]

    def restart_with(self, *resolvers):
        boot = wait_for(lambda: self.cluster.nodes() and self.node().get("boot"), "the node")
        resolver_is(*resolvers)
        self.cluster.kill("n1", signal.SIGTERM)
        self.cluster.restart("n1")
        wait_for(lambda: (n := self.node())["boot"] != boot and n["state"] == "ready", "the new agent", deadline=60)

    def reaches_public_web_ports_by_name(self, name):
        self.assertEqual(self.get(name, "http://models.test/", "http://models.test:443/", "http://models.test:8080/",
                                  "http://intranet.test/", f"http://{OWN_PUBLIC}/", "http://unknown.test/"),
                         ["weights", "weights", "EHOSTUNREACH", "EHOSTUNREACH", "EHOSTUNREACH", "no name"])

    def test_one_line_opens_the_web_ports_of_public_hosts_by_name(self):
        self.deploy("cell", "internet")
        self.deploy("gvisor", "internet", isolation="gvisor")
        self.deploy("more", f'[internet, "{PRIVATE}:8080"]')
        self.deploy("rules", f'["{PUBLIC}:80"]')
        for resolver in PRIVATE, OWN:  # The second restart makes the rules of running instances again.
            self.restart_with("127.0.0.53", resolver)
            wait_for(lambda: self.node()["gvisor"] != "none", "gVisor", deadline=120)
            self.reaches_public_web_ports_by_name("cell")
            self.reaches_public_web_ports_by_name("gvisor")
            self.assertEqual(self.get("more", "http://intranet.test:8080/", resolver), ["weights", True])
            self.assertEqual(self.get("rules", f"http://{PUBLIC}/", "http://models.test/", resolver), ["weights", "no name", False])

    def test_a_node_without_a_usable_resolver_says_so(self):
        self.restart_with("127.0.0.53")
        self.deploy("cell", "internet")
        waiting = self.cluster.skep("spawn", "cell", "--data", '["http://models.test/"]').stdout.decode().split()[0]
        wait_for(lambda: b"set network.resolver in agent.yaml" in self.cluster.skep("why", "cell").stdout, "skep why says so", deadline=60)
        self.restart_with(PRIVATE)
        self.assertEqual(json.loads(self.cluster.skep("result", waiting, "--wait").stdout), ["weights"])
