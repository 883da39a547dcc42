"""Hosts that return with another address, or after weeks without power. The hosts are directories, as in host_test.py."""

import json
import os
import re
import unittest
from pathlib import Path

from cluster import BIN, DONE, reserve_port, run, wait_for
from host_test import UNITS, HostsCase, address
from seal_test import FAKETIME

NODE = f"back{os.getpid()}"


class ReturnCase(HostsCase):
    def stop(self, *hosts):
        for host in hosts:
            for unit in UNITS:
                self.systemctl(host, "stop", unit)

    def start(self, *hosts):
        for host in hosts:
            for unit in reversed(UNITS):
                if (host / f"{unit}.enabled").exists():
                    self.systemctl(host, "start", unit)

    def ask(self, *args):
        """The rows of a command, or none while it fails."""
        done = run([f"{BIN}/skep", *args, "-o", "json"], env=self.environ)
        return json.loads(done.stdout) if done.returncode == DONE else []

    def ready(self):
        return {row["name"] for row in self.ask("node", "list") if row["state"] == "ready"}

    def addresses(self):
        return {row["name"]: row["address"] for row in self.ask("cluster", "status")}

    def add_agent(self, host, name, *args):
        (host / "etc/skep/agent.yaml").write_text("gvisor: {enabled: off}\n")
        return self.join(host, self.token("agent", "--name", name), *args)

    def reach(self, *addresses):
        contexts = Path(self.environ["SKEP_CONTEXTS"])
        text, count = re.subn(r"schedulers:(.*\])|schedulers:(\n +- .*)+", f"schedulers: {json.dumps(addresses)}", contexts.read_text())
        self.assertEqual(count, 1)
        contexts.write_text(text)

    def gateway_serves(self, host):
        """Waits until the agent has a connection to the gateway, which it makes for a web function."""
        app = self.folder / "app"
        app.mkdir(exist_ok=True)
        (app / "handler.py").write_text("def handle(request):\n    return 'hello'\n")
        (app / "skep.yaml").write_text("name: page\nruntime: python\nhandler: handler.py:handle\nweb: {login: none}\nscaling: {min: 1}\n")
        self.skep("deploy", app)

        def connected():
            events = re.findall(r"gateway connect(ed|ion closed)", (host / "skep-agent.log").read_text())
            return events[-1:] == ["ed"]
        wait_for(connected, "the agent reaches the gateway")


class Addresses(ReturnCase):
    def ip(self, *args):
        run(["ip", *args]).check_returncode()

    def lease(self, at):
        self.ip("address", "flush", "dev", "lease0")
        self.ip("address", "add", f"{at}/24", "dev", "lease0")

    def test_the_only_machine_follows_its_lease(self):
        if [row["ifname"] for row in json.loads(run(["ip", "-j", "address", "show", "up"]).stdout)] != ["lo"]:
            raise unittest.SkipTest("needs a network namespace of its own")
        self.ip("link", "add", "lease0", "up", "type", "veth", "peer", "name", "lease1")
        self.addCleanup(self.ip, "link", "delete", "lease0")
        self.lease("192.0.2.5")
        host, port = self.host("box"), reserve_port()
        self.init(host, "--name", "s1", "--address", f"192.0.2.5:{port}", "--web")
        self.assertEqual(self.add_agent(host, NODE)["address"], "192.0.2.5:7401")
        self.reach(f"127.0.0.1:{port}")
        wait_for(lambda: len(list(host.rglob("interface"))) == 2, "both daemons know their interface")
        for at, reboots in ("192.0.2.6", False), ("192.0.2.7", True):
            if reboots:
                self.stop(host)
            self.lease(at)
            self.start(host)
            wait_for(lambda: self.addresses() == {"s1": f"{at}:{port}"} and self.ready() == {NODE}, f"the cluster works at {at}")
            wait_for(lambda: f"{at}:7401" in (host / "skep-agent.log").read_text(), "the agent advertises the address")
            wait_for(lambda: f"{at}:7402" in (host / "skep-web.log").read_text(), "the gateway advertises the address")
            self.gateway_serves(host)
        self.assertEqual(self.json("host", "drain", on=host)["state"], "drained")
        again = self.json("host", "init", "--cluster", "prod", "--root", "alice", "--web", on=host)
        self.assertEqual((again["address"], again["changed"]), (f"192.0.2.7:{port}", False))

    def test_a_host_need_not_reach_its_translated_address(self):
        host, port = self.first("s1"), reserve_port()
        for at in "203.0.113.9", "box.invalid":
            moved = self.json("host", "init", "--cluster", "prod", "--root", "alice", "--address", f"{at}:{port}", on=host)
            self.assertEqual((moved["address"], moved["changed"]), (f"{at}:{port}", True))
            self.reach(f"127.0.0.1:{port}")
            self.join(host, self.token("web", "--name", "box"), "--address", address())
            self.add_agent(host, NODE, "--address", at) if at[0] == "2" else self.join(host, self.token("agent"), "--address", at)
            self.assertIn(f"{at}:7401", (host / "etc/skep/agent.yaml").read_text())
            self.assertEqual(self.ready(), {NODE})
            self.gateway_serves(host)
            self.assertIn(f"{at}:7402", (host / "skep-web.log").read_text())

    def test_schedulers_move_one_by_one_or_together(self):
        hosts, at = {"s1": self.first("s1")}, self.addresses()

        def place(name, where):
            hosts[name] = hosts.get(name) or self.host(name)
            self.join(hosts[name], self.token("scheduler", "--name", name), "--address", where, "--recovery-file", self.recovery)
            at[name] = where
            self.reach(*at.values())
            wait_for(lambda: self.addresses() == at, f"the cluster has the address of {name}")

        def edit(name, old, new):
            config = hosts[name] / "etc/skep/scheduler.yaml"
            config.write_text(config.read_text().replace(old, new))

        for name in "s2", "s3":
            place(name, address())
        vacated = at["s2"]
        for name in "s2", "s1":
            place(name, address())
        self.stop(*hosts.values())
        self.start(hosts["s1"], hosts["s2"])
        wait_for(lambda: self.ask("user", "list"), "the two that have moved find each other")
        self.start(hosts["s3"])
        place("s4", vacated)
        self.assertEqual(set(self.members().values()), {"voter"})
        self.skep("host", "leave", "--yes", on=hosts.pop("s4"))
        del at["s4"]

        self.stop(*hosts.values())
        for name in hosts:
            old, at[name] = at[name], address()
            edit(name, old, at[name])
        for name in "s2", "s3":
            config = hosts[name] / "etc/skep/scheduler.yaml"
            config.write_text(re.sub(r"(?m)^peers:.*", f'peers: [{{id: s1, address: "{at["s1"]}"}}]', config.read_text()))
        self.reach(*at.values())
        self.start(hosts["s1"], hosts["s2"])
        wait_for(lambda: self.ask("user", "list"), "a leader")
        run([f"{BIN}/skep", "cluster", "transfer", "s2"], env=self.environ)
        self.start(hosts["s3"])
        self.assertEqual(len(self.members()), 3)
        wait_for(lambda: self.addresses() == at, "the cluster has all new addresses")
        other = self.host("n1")
        self.add_agent(other, NODE, "--address", address())
        self.assertEqual({name for name in at if at[name] in (other / "etc/skep/agent.yaml").read_text()}, set(at))


@unittest.skipUnless(FAKETIME, "needs faketime's library")
class Downtime(ReturnCase):
    def set_day(self, day):
        self.environ.update(LD_PRELOAD=FAKETIME, FAKETIME=f"+{day}d", DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1", FAKETIME_FORCE_MONOTONIC_FIX="0")

    def lasts(self, host, role, days):
        certificate = host / f"var/lib/skep/{role}/pki/cert.pem"
        return run(["openssl", "x509", "-checkend", int(days * 86400), "-in", certificate], env=self.environ).returncode == 0

    def power_cycle(self, day, *hosts):
        self.stop(*hosts)
        self.set_day(day)
        self.start(*hosts)

    def test_members_return_and_removed_hosts_do_not(self):
        h1, h2, gone = self.first("s1"), self.host("s2"), self.host("gone")
        self.join(h2, self.token("scheduler", "--name", "s2"), "--address", address(), "--recovery-file", self.recovery)
        self.join(h1, self.token("web", "--name", "localhost"), "--address", address())
        nodes = {f"{NODE}a": h1, f"{NODE}b": h2}
        for name, host in {**nodes, f"{NODE}c": gone}.items():
            self.add_agent(host, name, "--address", address())
        self.power_cycle(1.5, h1, h2, gone)
        daemons = [(h1, "agent"), (h2, "agent"), (h1, "web")]
        wait_for(lambda: all(self.lasts(*daemon, 44) for daemon in [*daemons, (gone, "agent")]), "the daemons renew after a day")
        self.stop(gone)
        self.skep("node", "remove", f"{NODE}c", "--yes")

        for day in 32, 46:
            self.power_cycle(day, h1, h2, gone)
            wait_for(lambda: self.ready() == set(nodes) and all(self.lasts(*daemon, 44) for daemon in daemons), f"day {day}: all are back")
            wait_for(lambda: self.refused() > 0, f"day {day}: the removed node is refused")
            self.assertEqual({row["name"] for row in self.json("node", "list")}, set(nodes))
            self.assertFalse(self.lasts(gone, "agent", 47 - day))

        self.power_cycle(100, h1, h2)
        self.assertIn("skep cluster up", (h1 / "skep-agent.log").read_text())
        self.assertFalse(self.init(h1)["changed"])
        self.join(h1, self.token("web", "--name", "localhost"))  # The cluster is not healthy without its gateway.
        self.assertEqual(self.members(), {"s1": "voter", "s2": "voter"})
        for name, host in nodes.items():
            self.join(host, self.token("agent", "--name", name))
        self.assertEqual(self.ready(), set(nodes))
        self.assertTrue(all(self.lasts(*daemon, 44) for daemon in [*daemons, (h1, "scheduler"), (h2, "scheduler")]))

    def refused(self):
        return sum(map(int, re.findall(rb'refused_total\{[^}]*"revoked"[^}]*\} (\d+)', self.skep("metrics"))))

    def test_a_shorter_lifetime_stays_unless_it_is_the_former_default(self):
        host = self.first("s1")
        self.add_agent(host, NODE, "--address", address())
        self.skep("ca", "unpack", self.recovery, "--dir", "keys")
        for day, (days, renewed) in enumerate(((14, 14), (7, 45))):
            self.stop(host)
            self.skep("ca", "issue", "agent", NODE, "--cluster", "prod", "--dir", "keys", "--out", f"issued{day}", "--valid", f"{days * 24}h")
            for name in "cert.pem", "key.pem":
                (self.folder / f"issued{day}" / name).replace(host / "var/lib/skep/agent/pki" / name)
            self.power_cycle(2 * day + 2, host)
            wait_for(lambda: self.lasts(host, "agent", renewed - 1), "the agent renews")
            self.assertFalse(self.lasts(host, "agent", renewed + 0.1))
