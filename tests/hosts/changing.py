"""Hosts as people have them: one machine, a translated address, a new address, a long absence, and death (machines.py).

usage: changing.py BUILD_DIR
"""
import json
import subprocess
import sys

import lifecycle
from lifecycle import LONG_COMMAND_S, PROCESSES, check
from machines import SOURCE, read, write

PUBLIC = "203.0.113.10"
QUICK = ["--no-test", "--no-build-tools"]
DAY_S = 24 * 3600
# The host answers only connections that were made to its public address, and cannot reach that address itself.
TRANSLATION = f"""nft -f - <<END
table ip translation {{
    chain incoming {{ type nat hook prerouting priority dstnat; ip daddr {PUBLIC} dnat to %s; }}
    chain private {{ type filter hook input priority filter; iifname host0 ct state new ct status != dnat ct original ip daddr != {PUBLIC} drop; }}
}}
END
"""
FILE = """\
cluster: prod
hosts:
  schedulers: [%s, h2, rent={PUBLIC}]
  agents:
    - {{host: h2, labels: {{zone: b}}, config: {{agent: {{labels: {{rack: own}}}}}}}}
    - h3
  web: [h2, h3]
  config:
    agent: {{labels: {{rack: shared}}}}
access:
  viewer: [%s]
pools:
  spare: {{max: 0, provider: [skep-provider-local, --dir, /var/lib/skep/pool/machines]}}
exercises: [leader-killed]
""".format(PUBLIC=PUBLIC)


class Changing(lifecycle.Lifecycle):
    def as_admin(self, script, *options, **more):
        """Runs a script on the machine `box`, as a user and with the unpacked archive."""
        return self.site.run(["ssh", *options, "box", f"set -e; PATH=$HOME/skep/bin:$PATH; {script}"], timeout=LONG_COMMAND_S, **more).stdout

    def up(self, *words, code=0):
        done = self.site.run(["skep", "cluster", "up", *words, "--archive", self.archive, *QUICK, "-o", "json"], check=False, cwd=self.home, env=self.environ,
                             timeout=LONG_COMMAND_S)
        check.assertEqual(done.returncode, code, done.stdout + done.stderr)
        self.said = done.stderr
        return json.loads(done.stdout or "[]")

    def apply(self, *options, schedulers="h3", viewers="ann", code=0):
        write(f"{self.home}/prod.yaml", FILE % (schedulers, viewers))
        rows = {(row["action"], row["kind"], row["name"]): row["detail"] for row in self.up("prod.yaml", *options, code=code)}
        return {key: detail for key, detail in rows.items() if key[:2] != ("keep", "access")}

    def addresses(self):
        return {member["name"]: member["address"] for member in self.rows("cluster", "status")}

    def is_ready(self, node):
        return self.nodes().get(node, {}).get("state") == "ready"

    def has_gateway(self, name):
        return f"{name}=" in self.rows("cluster", "status")[0]["web_builds"]

    def days_left(self, host, role):
        pem = self.site.ssh(host, f"cat /var/lib/skep/{role}/pki/cert.pem").stdout
        return max(days for days in (0, 14, 43) if days == 0 or
                   self.site.run(["openssl", "x509", "-noout", "-checkend", str(days * DAY_S)], input=pem, check=False).returncode == 0)

    def return_after(self, host, days):
        """Restarts the host's agent and gateway with the certificates that they would have after that absence."""
        self.site.ssh(host, "systemctl stop skep-agent skep-web")
        for role in "agent", "web":
            self.site.run(["faketime", "-f", f"-{days}d", "skep", "ca", "issue", role, host, "--cluster", "prod", "--dir", "recovered",
                           "--out", f"{role}-{days}", "--valid", "1080h"], cwd=self.home, env=self.environ)
            for name in "cert.pem", "key.pem":
                self.site.ssh(host, f"cat >/var/lib/skep/{role}/pki/{name}", input=read(f"{self.home}/{role}-{days}/{name}"))
        self.site.ssh(host, "systemctl start skep-web; systemctl start --no-block skep-agent", check=False)

    # ---- Steps ----

    def hosts_boot(self):
        self.archive = subprocess.check_output([f"{SOURCE}/deploy/build-archive.py", "--from", self.build, f"{self.home}/archives"], text=True).strip()
        self.cleanups.callback(self.site.close)
        self.site.open()
        self.boot(["box", "rent", "h2", "h3", "h4"])

    def one_machine_needs_no_ssh_and_one_password(self):
        with open(self.archive, "rb") as archive:
            self.site.run(["ssh", "box", "tar -xz"], stdin=archive)
        self.site.ssh("box", "echo admin:secret | chpasswd; chmod 0 /usr/bin/ssh; echo 'admin ALL=(ALL) ALL' >/etc/sudoers.d/admin")
        check.assertIn("needs root, or sudo at a terminal", self.as_admin("! skep cluster up solo 2>&1"))
        said = self.as_admin("skep cluster up solo --no-build-tools; echo 'admin ALL=(ALL) NOPASSWD: ALL' | sudo tee /etc/sudoers.d/admin", "-tt",
                             input="secret\n")
        check.assertEqual(said.count("Password of admin"), 1, said)
        check.assertRegex(said, f"https://{self.site.address('box')}:8443\\s+solo: .*skep invite NAME")
        # The leader accepts a backup target only after it has written there.
        self.as_admin("echo kept | skep volume put data - /file; skep backup schedule file:/srv/backups")
        before = self.site.ssh("box", PROCESSES).stdout
        self.as_admin("skep cluster up solo --no-test; skep cluster upgrade --plan; printf 'cluster: solo\\nhosts: {schedulers: box}\\n"
                      "backup: {to: \"file:/mnt/other\"}\\n' >other.yaml; skep cluster up other.yaml --no-test")
        check.assertIn("file:/mnt/other", self.as_admin("skep backup schedule"))
        check.assertEqual(self.site.ssh("box", PROCESSES).stdout, before)

    def one_machine_gets_another_address(self):
        old, new = self.site.address("box"), self.site.move("box")
        for _ in range(2):
            check.assertIn(f"https://{new}:8443", self.as_admin("skep cluster up solo --no-test 2>&1"))
            check.assertNotRegex(self.site.ssh("box", "grep -hv '^peers' /etc/skep/*.yaml ~admin/.config/skep/contexts.yaml").stdout, rf"{old}\b")
        check.assertEqual(self.as_admin("skep volume get data /file -"), "kept\n")
        write(f"{self.home}/solo.crt", self.as_admin("cat .config/skep/solo/ca.crt"))
        self.wait(lambda: self.site.run(["curl", "-fsS", "--cacert", f"{self.home}/solo.crt", f"https://{new}:8443/healthz"], check=False).returncode == 0,
                  "the gateway answers at the new address")
        check.assertEqual(self.as_admin("skep gateway list").split(), ["name", "state", new, "ready"])

    def a_second_node_does_not_split_a_volume_and_a_mark_removes_it(self):
        grown = "cluster: solo\nhosts: {schedulers: [box], agents: [box, %s], web: []}\n"
        write(f"{self.home}/grown.yaml", grown % "h4")
        self.up("grown.yaml", "--root", "admin")
        check.assertIn("solo: only box has the shared volumes; move them to a network filesystem", self.said)
        self.wait(lambda: "volumes_unavailable" in self.skep("alerts", check=False), "h4 has no shared volumes")
        self.site.ssh("h4", "test ! -e /var/lib/skep/volumes")
        write(f"{self.home}/grown.yaml", grown % "{host: h4, remove: yes}")
        self.up("grown.yaml")
        check.assertEqual(list(self.nodes()), ["box"])
        self.site.ssh("h4", "test ! -e /etc/skep/agent.yaml; ! systemctl is-active skep-agent")
        self.site.ssh("box", "systemctl poweroff --force", check=False)

    def a_host_behind_address_translation_installs_at_the_first_try(self):
        private = self.site.address("rent")
        self.site.run(["sh", "-ec", f"ip route add {PUBLIC} via {private}; echo 1 >/proc/sys/net/ipv4/ip_forward"])
        self.site.ssh("rent", "systemd-run --on-active=1 --timer-property=AccuracySec=1ms sh -c \"$(cat)\"", input=TRANSLATION % private)
        self.wait(lambda: self.site.ssh(PUBLIC, "nft list table ip translation", check=False).returncode == 0, "the translation")
        self.up("prod", "--schedulers", f"rent={PUBLIC}", "--advertise", f"rent={private}", code=1)
        check.assertIn(f"this machine cannot reach its scheduler at {private}:7400", self.said)
        self.site.ssh(PUBLIC, "! command -v skep")
        self.up("prod", "--schedulers", f"rent={PUBLIC}")
        check.assertEqual(self.addresses(), {"rent": f"{PUBLIC}:7400"})
        # A pool's runner is a client like any other, and connects to the leader's public address.
        self.site.ssh(PUBLIC, f"nft 'add chain ip translation own {{ type nat hook output priority -100; ip daddr {PUBLIC} dnat to {private}; }}'")

    def the_file_adds_hosts_by_name_with_labels_and_their_own_keys(self):
        self.apply()
        check.assertEqual(self.addresses(), {"rent": f"{PUBLIC}:7400", "h2": "h2:7400", "h3": "h3:7400"})
        check.assertEqual([sorted(self.rows("node", "show", name)[0]["labels"].split(",")) for name in ("h2", "h3")],
                          [["rack=own", "zone=b"], ["rack=shared"]])
        check.assertIn("- {host: h2, labels: {zone: b}}", self.skep("cluster", "export"))
        check.assertEqual(self.apply("--plan"), {})

    def a_named_host_moves_without_a_command_and_a_given_address_is_applied(self):
        new = self.site.move("h2")
        self.site.reboot("h2")
        self.skep("cluster", "status", "--wait", "--timeout", "150s")
        self.wait(lambda: self.is_ready("h2"), "h2 is back")
        check.assertEqual(self.apply("--plan"), {})
        self.up("prod", "--schedulers", "h2", "--agents", "h2", "--advertise", f"h2={new}")
        check.assertEqual(self.addresses()["h2"], f"{new}:7400")
        self.apply()
        check.assertIn(f"{new}:7400", self.site.ssh("h3", "cat /etc/skep/web.yaml").stdout)
        check.assertIn(f"{new}:7400", self.site.ssh("h3", "cat /var/lib/skep/pool/.config/skep/contexts.yaml").stdout)

    def a_host_returns_after_30_days_and_up_repairs_it_after_50(self):
        self.skep("ca", "unpack", "prod.recovery", "--dir", "recovered")
        check.assertEqual([self.days_left("h2", role) for role in ("agent", "web")], [43, 43])
        self.return_after("h2", 30)
        self.wait(lambda: [self.days_left("h2", role) for role in ("agent", "web")] == [43, 43], "h2 has renewed its certificates")
        self.wait(lambda: self.is_ready("h2") and self.has_gateway("h2"), "h2 is back")
        self.return_after("h2", 50)
        self.wait(lambda: not self.is_ready("h2") and not self.has_gateway("h2"), "h2 stays out")
        check.assertEqual(self.apply()["add", "host", "h2"], "join as agent (expired), join as web (expired)")
        self.wait(lambda: self.is_ready("h2") and self.has_gateway("h2"), "h2 is back")

    def a_removed_or_revoked_host_returns_only_when_readmitted(self):
        self.skep("node", "remove", "h2", "--yes")
        self.skep("ca", "revoke", "web/h2", "--yes")
        self.site.ssh("h2", "systemctl restart --no-block skep-agent skep-web")
        rows = self.apply(viewers="ann, bob", code=1)
        check.assertIn("--readmit h2", rows["keep", "host", "h2"])
        check.assertIn(("add", "access", "bob as viewer in cluster"), rows)
        check.assertFalse("h2" in self.nodes() or self.has_gateway("h2"))
        self.apply("--readmit", "h2", "--prune")
        self.wait(lambda: self.is_ready("h2") and self.has_gateway("h2"), "h2 is back")

    def one_edit_and_one_command_replace_a_dead_host(self):
        # The cluster key has moved, and the former file has another key.
        for host in "h2", PUBLIC:
            self.site.ssh(host, "cd /etc/skep; mv cluster.key moved.key; skep key create cluster.key; sed -i s/cluster.key\\\"/moved.key\\\"/ scheduler.yaml")
        check.assertIn("exercise-timer.h3", self.skep("access", "list"))
        self.site.run(["ip", "link", "set", "vb-h3", "down"])
        self.wait(lambda: not self.is_ready("h3") and "degraded" in self.skep("cluster", "status", check=False), "h3 is dead")
        check.assertRegex(self.up("prod", "--agents", "h3")[0]["action"], "^skipped: ssh h3 failed")
        replaced = "{host: h3, remove: yes}, h4"
        plan = self.apply("--plan", schedulers=replaced, code=1)["remove", "host", "h3"]
        for identity in "node h3", "scheduler h3", "scheduler/h3", "web/h3", "pool-runner.h3", "exercise-timer.h3":
            check.assertIn(identity, plan)
        self.apply(schedulers=replaced)
        self.skep("cluster", "status", "--wait", "--timeout", "150s")
        check.assertCountEqual(self.addresses(), ["rent", "h2", "h4"])
        check.assertNotIn("h3", self.skep("access", "list") + self.skep("node", "list") + self.site.ssh("h2", "cat /etc/skep/web.yaml").stdout)
        check.assertLessEqual({"agent/h3", "scheduler/h3", "web/h3", "user/pool-runner.h3", "user/exercise-timer.h3"},
                              {row["revoked"] for row in self.rows("ca", "list", "revoked") if not row["except_family"]})
        self.site.ssh("h4", "systemctl is-active skep-exercise@leader-killed.timer skep-pool@spare")
        check.assertEqual(self.apply("--plan", schedulers=replaced), {})

    def the_dead_host_stays_out_when_it_returns(self):
        self.site.run(["ip", "link", "set", "vb-h3", "up"])
        self.site.wait_booted("h3")
        check.assertIn("--readmit h3", self.apply(schedulers="h3, h4", code=1)["keep", "host", "h3"])
        check.assertCountEqual(self.addresses(), ["rent", "h2", "h4"])
        check.assertFalse("h3" in self.nodes() or self.has_gateway("h3"))

    STEPS = [hosts_boot, one_machine_needs_no_ssh_and_one_password, one_machine_gets_another_address,
             a_second_node_does_not_split_a_volume_and_a_mark_removes_it, a_host_behind_address_translation_installs_at_the_first_try,
             the_file_adds_hosts_by_name_with_labels_and_their_own_keys, a_named_host_moves_without_a_command_and_a_given_address_is_applied,
             a_host_returns_after_30_days_and_up_repairs_it_after_50, a_removed_or_revoked_host_returns_only_when_readmitted,
             one_edit_and_one_command_replace_a_dead_host, the_dead_host_stays_out_when_it_returns]


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if "VERSION_CODENAME=bookworm" not in read("/etc/os-release"):
        print("SKIP: needs Debian 12, where the archive is built")
        sys.exit(77)
    sys.exit(lifecycle.main(sys.argv[1], Changing))
