"""Functions that reach out: a whole cluster on a machine of its own (a network namespace), with a wire to a world that echoes.

The addresses are of 198.18.0.0/15 and 203.0.113.0/24, which RFCs 2544 and 5737 set aside for tests and documents; the world also
has the address that clouds give to their metadata services. IPv6 is of a range that nobody else uses (RFC 4193).
"""

import contextlib
import ctypes
import json
import os
import signal
import socket
import subprocess
import threading
import unittest

from cluster import DENIED, FAILED, ClusterCase, wait_for

CLONE_NEWNS, CLONE_NEWNET = 0x00020000, 0x40000000
MS_REC, MS_PRIVATE = 0x4000, 0x40000
OWN, WORLD, OTHER, METADATA = "198.18.0.1", "198.18.0.2", "203.0.113.5", "169.254.169.254"
OWN6, WORLD6 = "fd00:77::1", "fd00:77::2"
PORTS = 4430, 4431, 4432
DNS = 53

REACH = """
import errno, os, socket
def one(host, port):
    try:
        with socket.create_connection((host, port), 10) as s:
            s.sendall(b"x")
            return s.recv(1).decode()
    except OSError as e:
        return errno.errorcode.get(e.errno, str(e))
def handle(p):
    return [one(host, port) for host, port in p]
"""

BULK = """
import socket
def handle():
    with socket.create_connection(("198.18.0.2", 4430), 10) as s:
        s.sendall(b"k" * 1420)
        return len(s.makefile("rb").read(1420))
"""

HELD = """
import socket
held = socket.create_connection(("198.18.0.2", 4430), 10)
def handle(p):
    held.sendall(b"x")
    return held.recv(1).decode()
"""

# Keeps its first connection to the node.
KEEPING = REACH + """
held = []
def handle(p):
    try:
        held[:] = held or [socket.create_connection(("198.18.0.1", 4430), 10)]
        held[0].settimeout(2)
        held[0].sendall(b"k")
        kept = held[0].recv(1).decode()
    except OSError:
        kept = "closed"
    return [kept, *(one(host, port) for host, port in p)]
"""

# Keeps a connection as the pool of an HTTP client does.
POOLING = """
import select, socket
def connect():
    return socket.create_connection(("198.18.0.2", 4430), 10)
def handle(p):
    global held
    closed = bool(select.select([held], [], [], 0)[0]) and held.recv(1) == b""
    held = connect() if closed else held
    held.sendall(b"k")
    return [closed, held.recv(1).decode()]
held = connect()
handle(None)
"""

# Its restored instances fail once a file lies beside it.
SPOILED = REACH + """
def after_restore():
    if os.path.exists(os.path.join(os.path.dirname(__file__), "spoil")):
        raise RuntimeError("spoiled")
"""

NAMES = """
import socket
def ask(host, seconds):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as s:
        s.settimeout(seconds)
        try:
            s.connect((host, 53))
            s.send(b"x")
            return s.recv(1).decode()
        except OSError:
            return "nothing"
def handle(p):
    with open("/etc/resolv.conf") as f:
        return [f.read(), ask(p[0], 30), ask(p[1], 1)]
"""

HOLD = """
import errno, socket
def handle(p):
    held = []
    try:
        for _ in range(9):
            held.append(socket.create_connection(p, 10))
    except OSError as e:
        return [len(held), errno.errorcode.get(e.errno, str(e))]
    finally:
        for s in held:
            s.close()
"""

libc = ctypes.CDLL(None, use_errno=True)


def checked(result, what):
    if result != 0:
        raise OSError(ctypes.get_errno(), what)


def command(*args):
    done = subprocess.run(args, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(args)}: {done.stderr.strip()}")
    return done.stdout


def echo(ready):
    """Lives in the world: answers every byte with itself, on all its addresses; on the port of DNS by UDP."""
    with open("/run/netns/world", "rb") as f:
        checked(libc.setns(f.fileno(), CLONE_NEWNET), "setns")
    servers = [socket.create_server(("0.0.0.0", port)) for port in PORTS]
    servers += [socket.create_server(("::", port), family=socket.AF_INET6) for port in PORTS]
    for server in servers:
        threading.Thread(target=serve, args=(server,), daemon=True).start()
    for address in WORLD, OTHER, METADATA:  # each answers as itself
        names = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        names.bind((address, DNS))
        threading.Thread(target=answer, args=(names,), daemon=True).start()
    ready.set()


def answer(names):
    while True:
        names.sendto(*names.recvfrom(1))


def serve(server):
    """A thread for each connection: some are never used, and gVisor can end without closing its own."""
    while True:
        connection, _ = server.accept()
        threading.Thread(target=serve_one, args=(connection,), daemon=True).start()


def serve_one(connection):
    with connection, contextlib.suppress(ConnectionResetError):
        while (byte := connection.recv(1)) == b"k":  # keeps the connection open
            connection.sendall(byte)
        connection.sendall(byte)


def setUpModule():
    if os.geteuid() != 0:
        raise unittest.SkipTest("networks need root")
    checked(libc.unshare(CLONE_NEWNET | CLONE_NEWNS), "unshare")
    checked(libc.mount(b"none", b"/", None, MS_REC | MS_PRIVATE, None), "mount")
    command("mount", "-t", "tmpfs", "-o", "size=1m", "none", "/run")  # `ip netns` keeps its names there
    for name in "all", "default":  # A new namespace inherits these settings from the host.
        with open(f"/proc/sys/net/ipv4/conf/{name}/forwarding", "w", encoding="ascii") as f:
            f.write("0")
    command("ip", "netns", "add", "world")
    command("ip", "link", "set", "lo", "up")
    command("ip", "link", "add", "wire", "type", "veth", "peer", "name", "eth0", "netns", "world")
    command("ip", "address", "add", f"{OWN}/24", "dev", "wire")
    command("ip", "address", "add", f"{OWN6}/64", "dev", "wire", "nodad")
    command("ip", "-n", "world", "address", "add", f"{WORLD6}/64", "dev", "eth0", "nodad")
    with open("/proc/sys/net/ipv6/conf/all/forwarding", "w", encoding="ascii") as f:
        f.write("1")
    command("ip", "link", "set", "wire", "up")
    for address in f"{WORLD}/24", f"{OTHER}/32", f"{METADATA}/32":
        command("ip", "-n", "world", "address", "add", address, "dev", "eth0")
    command("ip", "-n", "world", "link", "set", "eth0", "up")
    command("ip", "route", "add", "default", "via", WORLD)
    ready = threading.Event()
    threading.Thread(target=echo, args=(ready,), daemon=True).start()
    if not ready.wait(20):
        raise AssertionError("the world does not answer")


def pairs():
    """The links of cells on this machine."""
    return [name for _, name in socket.if_nameindex() if name.startswith("skep")]


def forwards():
    """What comes from the world."""
    with open("/proc/sys/net/ipv4/conf/wire/forwarding", encoding="ascii") as f:
        return f.read().strip()


def left():
    """The links and rules of cells on this machine."""
    return pairs() + [line.strip() for line in command("nft", "list", "chains").splitlines() if "_skep" in line and "table" not in line]


class Egress(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1
    MANIFEST = {"resources": "{cpu: 100m, memory: 64Mi}"}
    NO_ROUTE = "ENETUNREACH"
    REFUSED = "TCP"  # how a snapshot with a connection is refused
    POOLED = True  # its instances can have cells made ahead

    @classmethod
    def tearDownClass(cls):
        super().tearDownClass()
        if pairs() or "skep" in command("nft", "list", "tables") or forwards() != "0":
            raise AssertionError(f"left behind: {pairs()} {command('nft', 'list', 'tables')} {forwards()}")

    def setUp(self):
        wait_for(lambda: [n["state"] for n in self.cluster.nodes().values()] == ["ready"], "a ready node")

    def test_full_segments_pass_an_uplink_with_a_smaller_mtu(self):
        command("ip", "link", "set", "wire", "mtu", "1400")
        self.addCleanup(command, "ip", "link", "set", "wire", "mtu", "1500")
        in_world = "ip", "netns", "exec", "world", "nft"  # Many networks drop fragments.
        command(*in_world, "add table ip whole; add chain ip whole in { type filter hook prerouting priority -450; ip frag-off & 0x3fff != 0 drop; }")
        self.addCleanup(command, *in_world, "delete table ip whole")
        self.deploy("bulk", BULK, egress=[f"{WORLD}:4430"])
        self.assertEqual(self.cluster.call("bulk"), b"1420")

    def deploy(self, name, code=REACH, egress=None, **settings):
        if egress is not None:
            settings["network"] = "{egress: [" + ", ".join(f'"{rule}"' for rule in egress) + "]}"
        self.cluster.deploy_python(name, code, **self.MANIFEST, **settings)
        self.addCleanup(self.delete, name)

    def delete(self, name):
        self.cluster.skep("function", "delete", name, "--yes", check=False)
        wait_for(lambda: not left(), "the networks and their rules are gone")

    def reach(self, name, *targets):
        return self.cluster.rows("call", name, "--data", json.dumps(targets))[0]

    def answers(self, name, *targets):
        return json.loads(self.reach(name, *targets)["output"])

    @staticmethod
    def table():
        (name,) = [line.split()[-1] for line in command("nft", "list", "tables").splitlines() if " inet skep_" in line]
        return name

    def configure(self, lines, instead_of=""):
        """Restarts the agent with these lines in its configuration, until the test ends."""
        path = os.path.join(self.cluster.data, "n1", "config.yaml")
        with open(path, encoding="utf-8") as f:
            before = f.read()

        def again(text):
            self.cluster.kill("n1", signal.SIGTERM)
            with open(path, "w", encoding="utf-8") as f:
                f.write(text)
            self.cluster.restart("n1")

        self.addCleanup(again, before)
        again(before.replace(instead_of, "") + lines)

    def test_a_function_reaches_what_its_rules_name_and_nothing_else(self):
        self.assertEqual(forwards(), "0")
        self.deploy("out", egress=[f"{WORLD}:4430", "0.0.0.0/0:4432"])
        answers = self.answers("out", (WORLD, 4430), (WORLD, 4431), (OTHER, 4432), (METADATA, 4432), (OWN, 4432))
        self.assertEqual(answers, ["x", "EHOSTUNREACH", "x", "EHOSTUNREACH", "EHOSTUNREACH"])
        self.assertEqual(len(pairs()), 1)
        (shown,) = self.cluster.rows("function", "show", "out")
        self.assertEqual(shown["egress"], f"{WORLD}/32:4430/tcp,0.0.0.0/0:4432/tcp")
        wait_for(lambda: self.cluster.metric("skep_agent_egress_refused_packets", "n1") >= 2, "refused packets are counted")
        self.assertEqual(self.cluster.metric("skep_agent_egress_cells", "n1"), 1)

    def test_a_setting_limits_what_runs_and_what_is_deployed(self):
        cluster = self.cluster
        self.deploy("capped", egress=["0.0.0.0/0:4430-4431"])
        self.assertEqual(self.answers("capped", (WORLD, 4431)), ["x"])
        lowered = cluster.skep("setting", "set", "namespace.default.egress", f"{WORLD}:4430")
        self.addCleanup(cluster.skep, "setting", "set", "namespace.default.egress", "")
        self.assertIn(b"this narrows the egress of capped", lowered.stdout + lowered.stderr)
        self.assertEqual(self.answers("capped", (WORLD, 4430), (WORLD, 4431)), ["x", "EHOSTUNREACH"])
        outside = "is outside the setting namespace.default.egress"
        refused = cluster.deploy_files("wide", {}, command="[env]", network="{egress: internet}", check=False)
        self.assertEqual((refused.returncode, outside in refused.stderr.decode()), (DENIED, True), refused.stderr)
        self.fails(DENIED, "exec", "capped", "--", "true", says=outside)
        self.deploy("capped", network="{egress: default}")
        wait_for(lambda: self.answers("capped", (WORLD, 4430)) != ["x"], "the default has none of the setting's further rules")
        self.assertIn(cluster.rows("function", "show", "capped")[0].get("egress"), (None, "", "none"))
        self.fails(DENIED, "function", "rollback", "capped", says=outside)

    def listen_on_the_node(self, port):
        server = socket.create_server((OWN, port))
        self.addCleanup(server.close)
        self.addCleanup(server.shutdown, socket.SHUT_RDWR)

        def accept():
            with contextlib.suppress(OSError):
                serve(server)
        threading.Thread(target=accept, daemon=True).start()

    def test_an_operator_opens_a_port_of_the_node_to_one_namespace(self):
        cluster = self.cluster
        for port in 4430, 4431, 7400:
            self.listen_on_the_node(port)
        # This is how Docker publishes a container's port.
        command("nft", f"add table ip other; add chain ip other pre {{ type nat hook prerouting priority -100; tcp dport 4432 dnat to {WORLD}; }}")
        self.addCleanup(command, "nft", "delete table ip other")
        cluster.skep("namespace", "create", "lab")
        everything = "0.0.0.0/0:4430-7400"
        targets = [(OWN, port) for port in (4430, 4431, 4432, 7400)]
        closed = ["closed"] + ["EHOSTUNREACH"] * 4
        self.addCleanup(self.delete, "db")
        self.addCleanup(cluster.skep, "function", "delete", "lab/db", "--yes")
        manifest = dict(self.MANIFEST, network=f'{{egress: ["{everything}"]}}', scaling="{idle: 1h, max: 1}")
        cluster.deploy_python("db", KEEPING, **manifest)
        cluster.skep("deploy", os.path.join(cluster.folder, "code", "db"), "--in", "lab")
        first = self.reach("db", *targets)
        self.assertEqual(json.loads(first["output"]), closed)

        def allow(space, *ports):
            rules = [everything, *(f"{OWN}:{port}" for port in ports)]
            cluster.skep("setting", "set", f"namespace.{space}.egress", ", ".join(rules))

        self.addCleanup(cluster.skep, "setting", "set", "namespace.default.egress", "")
        allow("default", 4430, 4432, 7400)
        opened = ["k", "x", "EHOSTUNREACH", "x", "EHOSTUNREACH"]
        wait_for(lambda: self.answers("db", *targets) == opened, "the running instance reaches the open ports")
        self.assertEqual(self.answers("lab/db", *targets), closed)

        cluster.kill("n1")
        cluster.restart("n1")
        again = self.reach("db", *targets)
        self.assertEqual((again["instance"], json.loads(again["output"])), (first["instance"], opened))

        allow("lab", 4430)
        allow("default")
        wait_for(lambda: self.answers("db", *targets) == closed, "the port closes, with its connection")
        self.assertEqual(self.answers("lab/db", (OWN, 4430)), ["k", "x"])

    def test_where_the_host_has_a_firewall_the_fix_is_named(self):
        def why():
            return self.cluster.rows("node", "show", "n1")[0]["egress_why"]

        self.deploy("walled", egress=[f"{WORLD}:4430"])
        self.assertEqual(self.answers("walled", (WORLD, 4430)), ["x"])
        command("nft", "add table ip filter; add chain ip filter FORWARD { type filter hook forward priority 0; policy drop; }")
        self.addCleanup(command, "nft", "delete table ip filter")
        [alert] = wait_for(lambda: [a for a in self.cluster.rows("alerts", check=False) if a["kind"] == "egress_blocked"], "the alert")
        self.assertIn("ip filter FORWARD", json.dumps(alert))
        command("sh", "-c", why()[why().index("for way"):])
        self.assertEqual(self.answers("walled", (WORLD, 4430)), ["x"])
        wait_for(lambda: not why(), "the node sees the new rules")

    def connected(self):
        wait_for(lambda: self.cluster.skep("metrics", "n1", check=False).returncode == 0, "the node is connected")

    def start_until_made_ahead(self, once):
        """Starts something again and again, until its cell was one of the pool's; where there are such cells."""

        def found():
            return self.cluster.metric_of("skep_agent_pool_starts_total", 'found="yes"', "n1")

        def again():
            before = found()
            once()
            return found() > before or not self.POOLED

        self.connected()
        wait_for(again, "a cell that was made ahead", 60)

    def test_cells_made_ahead_are_given_networks(self):
        def once():
            self.deploy("ahead", egress=[f"{WORLD}:4430"])
            self.assertEqual(self.answers("ahead", (WORLD, 4430), (WORLD, 4431)), ["x", "EHOSTUNREACH"])
            self.delete("ahead")

        self.start_until_made_ahead(once)

    def test_ipv6_goes_by_its_own_rules(self):
        self.deploy("six", egress=[f"[{WORLD6}]:4430"])
        self.assertEqual(self.answers("six", (WORLD6, 4430), (WORLD6, 4431), (OWN6, 4430)), ["x", "ENETUNREACH", "ENETUNREACH"])

    def test_a_function_without_rules_has_its_loopback_alone(self):
        self.deploy("alone")
        self.assertEqual(self.answers("alone", (WORLD, 4430)), [self.NO_ROUTE])
        self.assertEqual(pairs(), [])

    def test_a_network_outlives_its_agent_and_goes_with_its_instance(self):
        self.deploy("long", egress=[f"{WORLD}:4430"])
        first = self.reach("long", (WORLD, 4430), (WORLD, 4431))
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        second = self.reach("long", (WORLD, 4430), (WORLD, 4431))
        self.assertEqual((second["instance"], second["output"]), (first["instance"], first["output"]))
        pid = self.cluster.cell_pid("n1", second["instance"])
        self.cluster.kill("n1")
        os.kill(pid, signal.SIGKILL)
        self.cluster.skep("function", "delete", "long", "--yes")
        self.cluster.restart("n1")
        wait_for(lambda: not pairs(), "the dead instance's network is removed")

    def test_an_instance_is_held_to_its_rules_whatever_becomes_of_the_node_s(self):
        targets = (WORLD, 4430), (WORLD, 4431), (OWN, 4430)
        self.deploy("held", egress=[f"{WORLD}:4430"], scaling="{idle: 1h}")
        first = self.reach("held", *targets)
        self.assertEqual(json.loads(first["output"]), ["x", "EHOSTUNREACH", "EHOSTUNREACH"])
        self.configure("network: {pool: 100.66.0.0/24}\n")  # Its addresses are of the former pool.
        self.connected()
        self.assertEqual(self.cluster.metric("skep_agent_egress_restores_total", "n1"), 0)
        for others in ["flush ruleset"], ["flush", "table", "inet", self.table()]:
            before = self.cluster.metric("skep_agent_egress_restores_total", "n1")
            command("nft", *others)
            wait_for(lambda: self.cluster.metric("skep_agent_egress_restores_total", "n1") == before + 1, "the rules are put back")
            again = self.reach("held", *targets)
            self.assertEqual((again["instance"], again["output"]), (first["instance"], first["output"]))
        self.assertRegex(self.cluster.log("n1"), "restoring them.* program=nft")

    def test_the_probe_has_rules_where_functions_have(self):
        def verdict():
            (row,) = self.cluster.rows("isolation", "run", "n1")
            self.assertEqual((row["checks"], row["breached"], row["not_run"]), ("held", 0, 0), row)
            (shown,) = self.cluster.rows("isolation", "status", "n1")
            return next((r["verdict"], r["detail"]) for r in shown["results"] if r["check"] == "egress-rules")

        self.cluster.skep("setting", "set", "isolation.metadata", "yes")  # The address belongs to this test's own network.
        self.addCleanup(self.cluster.skep, "setting", "set", "isolation.metadata", "")
        self.assertEqual(verdict()[0], "not applicable")
        self.deploy("tried", egress=[f"{WORLD}:4430"])
        self.answers("tried")
        self.assertEqual(verdict(), ("held", "connect: EHOSTUNREACH"))

    def test_running_instances_follow_a_changed_resolver(self):
        self.configure(f"network: {{resolver: {WORLD}, connections: 3}}\n")
        self.deploy("follows", code=NAMES, egress=[f"{WORLD}:4430"], scaling="{idle: 1h}")
        first = self.reach("follows", WORLD, OTHER)
        self.assertEqual(json.loads(first["output"]), [f"nameserver {WORLD}\n", "x", "nothing"])
        self.configure(f"network: {{resolver: {OTHER}, connections: 3}}\n", f"network: {{resolver: {WORLD}, connections: 3}}\n")
        for asked in [WORLD, OTHER] * 4:  # What it was told first leads there, too; and questions are no connections.
            again = self.reach("follows", asked, METADATA)
            self.assertEqual(again["instance"], first["instance"])
            self.assertEqual(json.loads(again["output"])[1:], ["x", "nothing"])

    def remembered(self, name, code, *targets):
        """A function with an offered snapshot and no instance; returns its first, cold answer."""
        with self.cluster.first_start_by_call(name):
            self.deploy(name, code=code, egress=[f"{WORLD}:4430"], snapshot="memory", scaling="{idle: 300ms}")
        cold = self.reach(name, *targets)
        self.assertEqual(cold["origin"], "cold")
        wait_for(lambda: [s["state"] for s in self.cluster.rows("snapshot", "list", name)] == ["offered"], "a snapshot", 60)
        wait_for(lambda: not pairs(), "no instance, and no network", 60)
        return cold["output"]

    def test_instances_from_memory_have_networks_of_their_own(self):
        targets = (WORLD, 4430), (WORLD, 4431)
        cold = self.remembered("remembers", REACH, *targets)
        self.deploy("other", egress=[f"{WORLD}:4430"])
        self.reach("other")  # It has the address that was the frozen one's.
        for _ in range(2):
            wait_for(lambda: len(pairs()) == 1, "no network but the other's", 60)
            restored = self.reach("remembers", *targets)
            self.assertEqual((restored["origin"], restored["output"]), ("restored", cold), restored)
        self.assertEqual(json.loads(cold)[0], "x")

    def test_a_snapshot_that_fails_leaves_the_network_to_the_cold_start(self):
        cold = self.remembered("spoiled", SPOILED, (WORLD, 4430))
        (snapshot,) = self.cluster.rows("snapshot", "list", "spoiled")
        code = os.path.join(self.cluster.vault("n1"), "code", snapshot["revision"])
        with open(os.path.join(code, "spoil"), "w", encoding="utf-8"):
            pass
        answer = self.reach("spoiled", (WORLD, 4430))
        self.assertEqual((answer["origin"], answer["output"]), ("cold", cold))
        self.assertEqual(cold, '["x"]')

    def test_an_idle_connection_is_restored_as_closed(self) -> None:
        self.assertEqual(json.loads(self.remembered("pooling", POOLING)), [False, "k"])
        self.assertIn(f"idle connections to {WORLD}:4430 are", self.cluster.skep("snapshot", "why", "pooling").stdout.decode())
        again = self.reach("pooling")
        self.assertEqual((again["origin"], json.loads(again["output"])), ("restored", [True, "k"]))
        wait_for(lambda: not pairs(), "no instance", 60)

        # The peer has closed this connection after a last byte, as a TLS server does.
        last = "held.send(b'x')\nend = select.poll()\nend.register(held, select.POLLRDHUP)\nend.poll()\ndef handle(p): return held.makefile().read()"
        self.remembered("ended", POOLING + last)
        again = self.reach("ended")
        self.assertEqual((again["origin"], again["output"]), ("restored", '"x"'))

        self.deploy("unread", code=POOLING + "held.send(b'k')\nselect.select([held], [], [])", egress=[f"{WORLD}:4430"], snapshot="memory")
        wait_for(lambda: f"{WORLD}:4430 that is in use".encode() in self.cluster.skep("snapshot", "why", "unread").stdout, "a refusal", 60)

    def test_an_open_connection_is_in_no_memory_snapshot(self):
        self.deploy("held", code=HELD, egress=[f"{WORLD}:4430"], snapshot="memory", scaling="{idle: 300ms}")
        self.assertEqual(self.answers("held"), "x")
        why = wait_for(lambda: [s["why"] for s in self.cluster.rows("snapshot", "list", "held") if s["state"] != "making"], "an end", 60)
        self.assertIn(self.REFUSED, why[0])
        self.assertIn("refused", self.cluster.skep("snapshot", "why", "held").stdout.decode())
        wait_for(lambda: not pairs(), "no instance", 60)
        again = self.reach("held")
        self.assertEqual((again["origin"], again["output"]), ("cold", '"x"'))

    def test_a_node_without_egress_is_no_place_and_says_so(self):
        (before,) = self.cluster.rows("node", "show", "n1")
        self.assertIs(before["egress"], True)
        self.configure("network: {egress: off}\n")
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0].get("egress") is False, "the node says so")
        self.deploy("nowhere", egress=[f"{WORLD}:4430"])
        refused = self.cluster.skep("call", "nowhere", "--data", "[]", "--timeout", "1s", check=False)
        self.assertNotEqual(refused.returncode, 0)
        self.assertIn("1 without network egress", self.cluster.skep("why", "nowhere").stdout.decode())

    def test_the_default_runs_on_a_node_without_egress_and_says_so(self):
        self.configure("network: {egress: off}\n")
        wait_for(lambda: not self.cluster.rows("node", "show", "n1")[0]["egress"], "a node without egress")
        self.deploy("anyway", "def handle(p):\n    raise OSError('Network is unreachable')\n", network="{egress: default}")
        self.fails(FAILED, "call", "anyway", says="this node cannot give instances a network")
        self.assertIn(b"functions have no network", self.cluster.skep("deploy", f"{self.cluster.folder}/code/anyway", "--plan").stderr)

    def test_names_are_asked_of_the_configured_resolver(self):
        self.configure(f"network: {{resolver: {WORLD}, pool: 100.66.0.0/24}}\n")

        def once():
            self.deploy("names", code=NAMES, egress=["0.0.0.0/0:1-99/udp"])
            self.assertEqual(self.answers("names", WORLD, OTHER), [f"nameserver {WORLD}\n", "x", "nothing"])
            self.assertEqual([name[:-4] for name in pairs()], ["skep6442"])
            self.delete("names")

        self.start_until_made_ahead(once)

    def test_a_resolver_beside_the_metadata_service_answers(self):
        self.configure(f"network: {{resolver: {METADATA}, pool: 100.66.0.0/24}}\n")
        self.deploy("names", code=NAMES, egress=["0.0.0.0/0:1-99/udp"])
        self.assertEqual(self.answers("names", "100.66.0.0", OTHER), ["nameserver 100.66.0.0\n", "x", "nothing"])

    def test_one_connection_more_than_allowed_is_refused(self):
        self.configure("network: {connections: 3}\n")
        self.deploy("hold", code=HOLD, egress=[f"{WORLD}:4430"])
        self.assertEqual(self.answers("hold", WORLD, 4430), [3, "EHOSTUNREACH"])


if __name__ == "__main__":
    unittest.main()
