"""Who may connect, as what, and for how long."""

import contextlib
import os
import re
import signal
import socket
import ssl
import subprocess

import certificates
from cluster import BIN, DENIED, DONE, FAILED, USAGE, Caller, ClusterCase, pid_alive, run, wait_for


class Security(ClusterCase):
    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")
        cls.cluster.call("hello")
        cls.ca = os.path.join(cls.cluster.data, "ca")

    def issue(self, role, name, ca=None, valid="1h"):
        out = os.path.join(self.cluster.folder, f"issued-{role}-{name}-{self._testMethodName}")
        self.cluster.skep("ca", "issue", role, name, "--cluster", "dev", "--dir", ca or self.ca, "--out", out,
                          "--valid", valid)
        return out

    # -- Connections --

    def probe(self, folder=None, version=ssl.TLSVersion.TLSv1_3):
        """Connects to s1 with the folder's certificate; returns whether s1 keeps the connection."""
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        tls.minimum_version = tls.maximum_version = version
        if folder is not None:
            tls.load_cert_chain(os.path.join(folder, "cert.pem"), os.path.join(folder, "key.pem"))
        host, port = self.cluster.address("s1").split(":")
        with socket.create_connection((host, int(port)), 10) as plain:
            try:
                with tls.wrap_socket(plain) as secured:
                    secured.settimeout(20)
                    return secured.recv(1) != b""
            except TimeoutError:
                return True
            except (ssl.SSLError, ConnectionError):
                return False

    def refused(self, reason, attempt):
        """The attempt is refused for the reason: counted, logged with the address, while a good client works."""
        cluster = self.cluster

        def count():
            return cluster.metric_of("skep_link_refused_total", f'reason="{reason}"', "s1")

        before = count()
        with Caller(cluster, "hello", "good", b"hello, good\n") as caller:
            self.assertFalse(attempt())
            wait_for(lambda: count() > before, f"the counter of {reason} rises")
            good = caller.good
            wait_for(lambda: caller.good > good, "a good client works")
        self.assertEqual((caller.wrong, caller.failed), ([], []))
        kind = reason.replace("_", " ")
        lines = [line for line in cluster.log("s1").splitlines()
                 if "connection refused" in line and re.search(rf'kind="?{kind}"? ', line)]
        self.assertGreaterEqual(len(lines), 1, cluster.log("s1"))
        self.assertIn("127.0.0.1", lines[0])
        return lines

    def test_no_certificate(self):
        self.refused("no_certificate", self.probe)

    def test_another_authority(self):
        other = os.path.join(self.cluster.folder, "other-ca")
        self.cluster.skep("ca", "init", "--cluster", "dev", "--dir", other)
        self.refused("untrusted", lambda: self.probe(self.issue("user", "eve", other)))

    def test_an_expired_certificate(self):
        out = os.path.join(self.cluster.folder, "expired")
        certificates.make(self.ca, "skep://dev/user/old", "20200101000000Z", "20200201000000Z", out)
        self.refused("expired", lambda: self.probe(out))

    def test_a_certificate_of_another_cluster_name(self):
        out = os.path.join(self.cluster.folder, "elsewhere")
        certificates.make(self.ca, "skep://prod/user/eve", "20200101000000Z", "20400101000000Z", out)
        self.refused("identity", lambda: self.probe(out))

    def test_tls_1_2(self):
        self.refused("protocol", lambda: self.probe(self.issue("user", "slow"), ssl.TLSVersion.TLSv1_2))

    def test_garbage_instead_of_tls(self):
        def attempt():
            host, port = self.cluster.address("s1").split(":")
            with socket.create_connection((host, int(port)), 10) as plain:
                plain.sendall(b"GET / HTTP/1.1\r\n\r\n" + bytes(range(256)) * 8)
                with contextlib.suppress(ConnectionError):
                    while plain.recv(4096):
                        pass
            return False

        self.refused("protocol", attempt)

    def test_garbage_instead_of_frames(self):
        def attempt():
            tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
            tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            folder = self.issue("user", "noisy")
            tls.load_cert_chain(os.path.join(folder, "cert.pem"), os.path.join(folder, "key.pem"))
            host, port = self.cluster.address("s1").split(":")
            with socket.create_connection((host, int(port)), 10) as plain, tls.wrap_socket(plain) as secured:
                with contextlib.suppress(ssl.SSLError, ConnectionError):
                    secured.sendall(b"\xff" * 4096)
                    while secured.recv(4096):
                        pass
            return False

        self.refused("frame", attempt)

    def test_repeated_refusals_are_logged_once(self):
        for _ in range(20):
            self.assertFalse(self.probe())
        lines = [line for line in self.cluster.log("s1").splitlines() if 'kind="no certificate"' in line]
        self.assertLessEqual(len(lines), 2, lines)

    # -- Roles --

    def test_an_agent_is_no_user(self):
        cluster = self.cluster
        environ = cluster.context("agent", os.path.join(cluster.data, "n1"), ("s1", "s2", "s3"))
        for args in (("call", "hello"), ("node", "list"), ("ca", "token", "--role", "user"), ("logs", "hello")):
            with self.subTest(args):
                self.fails(DENIED, *args, env=environ)
        wait_for(lambda: cluster.nodes()["n1"]["state"] == "ready", "the agent itself is ready")

    def test_a_user_is_no_scheduler(self):
        cluster = self.cluster
        folder = self.issue("user", "proud")
        environ = cluster.context("proud", folder, ("s1", "s2", "s3"))
        self.assertEqual(cluster.skep("call", "hello", "--data", "u", env=environ).stdout, b"hello, u\n")

    # -- Revocation --

    def test_revocation_ends_a_live_connection(self):
        cluster = self.cluster
        environ = cluster.context("soon", self.issue("user", "soon"), ("s1", "s2", "s3"))
        follower = cluster.start_skep("logs", "hello", "--follow", env=environ, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        try:
            self.assertIn(b"hello is ready", follower.stdout.readline())
            cluster.skep("ca", "revoke", "user/soon", "--yes", "--reason", "left")
            _, error = follower.communicate(timeout=20)
            self.assertEqual(follower.returncode, DENIED, error)
        finally:
            follower.kill()
            follower.communicate()
        self.fails(DENIED, "call", "hello", env=environ, says="revoked")
        self.assertIn("user/soon", [row.get("revoked") for row in self.revoked()])
        for name in ("s1", "s2", "s3"):
            with self.subTest(name):
                self.fails(DENIED, "call", "hello", env=cluster.context("again", self.folder_of(environ), (name,)))

    def test_a_slip_revokes_nobody(self):
        cluster = self.cluster
        self.join(self.token("user"), "robert")
        self.fails(FAILED, "ca", "revoke", "user/robetr", "--yes", says="no user robetr is known, but user/robert is")
        for slip in ("users/robert", "robert", "5A3F", "user/robert#5a3f"):
            self.fails(USAGE, "ca", "revoke", slip, "--yes")
            self.fails(USAGE, "ca", "revoke", slip, "--yes", "--unseen")
        self.assertNotIn("rob", str(self.revoked()))
        self.assertIn(b"revoked: that name is not in use in the cluster", cluster.skep("ca", "revoke", "user/somebody-else", "--yes").stdout)
        cluster.skep("ca", "revoke", "user/robetr", "--yes", "--unseen")
        cluster.skep("ca", "revoke", "user/robert", "--yes")

    def folder_of(self, environ):
        with open(environ["SKEP_CONTEXTS"], encoding="utf-8") as f:
            return re.search(r"cert: (.*)/cert\.pem", f.read()).group(1)

    def revoked(self):
        """The second list that skep ca list prints."""
        text = self.cluster.skep("ca", "list").stdout.decode()
        return [{"revoked": line.split()[0]} for line in text.splitlines() if line.strip()]

    def test_a_revoked_serial_shuts_out_one_certificate_only(self):
        cluster = self.cluster
        first, second = self.issue("user", "twice"), self.issue("user", "twice", valid="2h") + "-b"
        cluster.skep("ca", "issue", "user", "twice", "--cluster", "dev", "--dir", self.ca, "--out", second)
        out = run(["openssl", "x509", "-noout", "-serial", "-in", os.path.join(first, "cert.pem")]).stdout.decode()
        cluster.skep("ca", "revoke", out.strip().partition("=")[2].lower(), "--yes")
        old, new = cluster.context("old", first), cluster.context("new", second)
        # Followers learn of it with the next heartbeat; whoever is connected in that moment is cut off in the middle.
        wait_for(lambda: cluster.skep("call", "hello", env=old, check=False).returncode == DENIED, "all schedulers refuse it")
        self.fails(DENIED, "call", "hello", env=old, says="revoked")
        self.assertEqual(cluster.skep("call", "hello", "--data", "n", env=new).stdout, b"hello, n\n")

    # -- Joining --

    def token(self, role, *args):
        path = os.path.join(self.cluster.folder, f"token-{self._testMethodName}-{len(os.listdir(self.cluster.folder))}")
        text = self.cluster.skep("ca", "token", "--role", role, *args).stdout
        with open(path, "wb") as f:
            f.write(text)
        return path

    def join(self, token, name, code=DONE, says=None):
        """Joins as a user with a contexts file of its own; returns its environment."""
        environ = {**self.cluster.environ,
                   "SKEP_CONTEXTS": os.path.join(self.cluster.folder, f"joined-{name}", "contexts.yaml")}
        self.fails(code, "join", "--token-file", token, "--name", name, env=environ, says=says)
        return environ

    def test_a_user_joins_once_with_a_token(self):
        cluster = self.cluster
        token = self.token("user")
        environ = self.join(token, "ann")
        self.assertEqual(cluster.skep("call", "hello", "--data", "ann", env=environ).stdout, b"hello, ann\n")
        self.join(token, "bob", DENIED, "used")

    def test_a_token_is_for_its_role_and_name(self):
        self.join(self.token("agent"), "carl", DENIED, "agent")
        self.join(self.token("user", "--name", "dora"), "carl", DENIED, "dora")

    def test_a_name_that_somebody_has_is_refused(self):
        """Unless the token names it, which only somebody who may administer the cluster can arrange."""
        cluster = self.cluster
        self.join(self.token("user"), "eva")
        token = self.token("user")
        self.join(token, "eva", DENIED, "there is a user eva already")
        self.join(token, "eve")
        self.join(self.token("user", "--name", "eva"), "eva")
        folder = os.path.join(cluster.folder, "a-second-n1")
        joined = run([os.path.join(BIN, "skep-agent"), "join", "--token-file", self.token("agent"), "--name", "n1", "--data", folder,
                      "--config-out", os.path.join(folder, "config.yaml")])
        self.assertIn(b"there is an agent n1 already", joined.stderr)
        self.assertNotEqual(joined.returncode, 0)

    def test_a_token_expires(self):
        token = self.token("user", "--valid", "1s", "--name", "late")
        environ = {**self.cluster.environ, "SKEP_CONTEXTS": os.path.join(self.cluster.folder, "early", "contexts.yaml")}
        # A join under another name is refused, so it does not use the token up.
        wait_for(lambda: "expired" in self.fails(DENIED, "join", "--token-file", token, "--name", "early", env=environ), "the token expires")
        self.join(token, "late", DENIED, "expired")

    def test_text_that_is_no_token(self):
        good = self.token("user")
        with open(good, encoding="ascii") as f:
            text = f.read().strip()
        flipped = text[:-20] + ("A" if text[-20] != "A" else "B") + text[-19:]
        for number, bad in enumerate(("", "garbage", text[:-9], flipped, "skep-join-v9." + text[13:], text * 5)):
            with self.subTest(number):
                path = os.path.join(self.cluster.folder, f"bad-token-{number}")
                with open(path, "w", encoding="ascii") as f:
                    f.write(bad)
                result = self.cluster.skep("join", "--token-file", path, "--name", "x", check=False)
                self.assertIn(result.returncode, (FAILED, USAGE), result.stderr)
                self.assertIn(b"token", result.stderr)

    def test_an_agent_joins_works_and_is_removed(self):
        cluster = self.cluster

        def join(token, folder):
            folder = os.path.join(cluster.data, folder)
            return run([os.path.join(BIN, "skep-agent"), "join", "--token-file", token, "--name", "n3", "--data",
                        os.path.join(folder, "data"), "--config-out", os.path.join(folder, "config.yaml")])

        joined = join(self.token("agent", "--name", "n3"), "n3")
        self.assertEqual(joined.returncode, 0, joined.stderr)
        pid = cluster.spawn_daemon("agent", "n3")
        cluster.adopt("agent", "n3", pid)
        try:
            wait_for(lambda: cluster.nodes().get("n3", {}).get("state") == "ready", "n3 is ready")
            for node in ("n1", "n2"):
                cluster.skep("node", "cordon", node)
            cluster.deploy_python("third", "def handle(p):\n    return p\n", resources="{cpu: 100m, memory: 64Mi}")
            self.assertEqual(cluster.call_json("third", "3")["node"], "n3")
        finally:
            for node in ("n1", "n2"):
                cluster.skep("node", "uncordon", node)
        self.assertEqual(cluster.skep("node", "remove", "n3", "--yes").stdout, b"revoked\nremoved\n")
        wait_for(lambda: "n3" not in cluster.nodes(), "n3 is not listed")
        self.assertEqual(cluster.call("third", "4"), b"4")
        wait_for(lambda: "revoked (removed from the cluster" in cluster.log("n3"), "n3 reads why it is refused")
        cluster.skep("function", "delete", "third", "--yes")
        # Its name is free for another machine, and the old one stays out.
        joined = join(self.token("agent"), "n3again")
        self.assertEqual(joined.returncode, 0, joined.stderr)
        again = cluster.spawn_daemon("agent", "n3again")
        cluster.adopt("agent", "n3again", again)
        wait_for(lambda: cluster.nodes().get("n3", {}).get("state") == "ready", "the new n3 is ready")
        at = len(cluster.log("n3"))
        if pid_alive(pid):
            cluster.kill("n3", signal.SIGTERM)
        cluster.restart("n3")
        wait_for(lambda: "revoked (removed from the cluster" in cluster.log("n3")[at:], "the old n3 is refused")
        lines = [line for s in ("s1", "s2", "s3") for line in cluster.log(s).splitlines() if "agent reconnected" in line]
        self.assertEqual([line for line in lines if "name=n3" in line], [])
        wait_for(lambda: cluster.metric_of("skep_link_refused_total", 'reason="revoked"') > 0, "a refusal is counted")
        self.assertEqual(cluster.nodes()["n3"]["state"], "ready")
        for name in ("n3", "n3again"):
            cluster.kill(name, signal.SIGTERM)
        cluster.skep("node", "remove", "n3", "--yes")

    def test_agents_join_a_pool_with_one_token(self):
        cluster = self.cluster
        cluster.skep("pool", "set", "asg", "--external", "--max", "2", "--label", "group=asg")
        token = os.path.join(cluster.folder, "pool.token")
        script = cluster.skep("ca", "token", "--role", "agent", "--pool", "asg", "--uses", "3", "--valid", "720h", "--cloud-init").stdout
        with open(token, "wb") as f:
            f.write(re.search(rb"skep-join-v1\.[\w-]+", script)[0])

        def join(folder):
            folder = os.path.join(cluster.data if folder == "p1" else cluster.folder, folder)  # Only p1 runs.
            return run([os.path.join(BIN, "skep-agent"), "join", "--token-file", token, "--data", os.path.join(folder, "data"),
                        "--config-out", os.path.join(folder, "config.yaml")])

        def joined(folder):
            result = join(folder)
            self.assertEqual(result.returncode, 0, result.stderr)
            return re.search(r"as agent (asg-\w{8});", result.stdout.decode())[1]

        # The first answer cannot be stored, so the join is repeated.
        obstacle = os.path.join(cluster.data, "p1", "data", "pki")
        os.makedirs(os.path.dirname(obstacle))
        open(obstacle, "wb").close()
        self.assertEqual(join("p1").returncode, FAILED)
        os.remove(obstacle)
        name = joined("p1")
        self.assertNotEqual(joined("p2"), name)
        self.assertIn(b"its max", join("p3").stderr)

        cluster.adopt("agent", "p1", cluster.spawn_daemon("agent", "p1"))
        wait_for(lambda: cluster.nodes().get(name, {}).get("state") == "ready", "the pool's node is ready")
        self.assertIn(b"group=asg (pool)", cluster.skep("node", "show", name).stdout)
        cluster.skep("node", "remove", name, "--yes")
        wait_for(lambda: "revoked (removed from the cluster" in cluster.log("p1"), "the removed node is refused")
        cluster.kill("p1", signal.SIGTERM)
        self.assertNotIn(name.encode(), cluster.skep("ca", "list").stdout)
        joined("p3")
        self.assertIn(b"used up", join("p4").stderr)
        cluster.skep("ca", "revoke", re.search(r"(\w{32}) .* asg +3 +3", cluster.skep("ca", "list").stdout.decode())[1], "--yes")
        self.assertIn(b"the join token was revoked", join("p4").stderr)
        cluster.skep("pool", "delete", "asg", "--force", "--yes")

    def test_a_revoked_persons_name_is_given_anew(self):
        cluster = self.cluster
        first = self.join(self.token("user"), "frank")
        cluster.skep("ca", "revoke", "user/frank", "--yes")
        # Followers learn of it with the next heartbeat, and cut off whoever is connected in that moment.
        wait_for(lambda: cluster.skep("call", "hello", env=first, check=False).returncode == DENIED, "frank is out")
        self.fails(DENIED, "call", "hello", env=first, says="revoked")
        self.join(self.token("user"), "frank", DENIED, "user frank was revoked")

        def again(machine):
            environ = {**cluster.environ, "SKEP_CONTEXTS": os.path.join(cluster.folder, machine, "contexts.yaml")}
            self.fails(DONE, "join", "--token-file", self.token("user", "--name", "frank"), "--name", "frank", env=environ)
            return environ

        for environ in [again("laptop"), again("desktop"), again("laptop")]:
            self.assertEqual(cluster.skep("call", "hello", "--data", "f", env=environ).stdout, b"hello, f\n")
            cluster.skep("ca", "renew", env=environ)
            self.assertEqual(cluster.skep("call", "hello", "--data", "f", env=environ).stdout, b"hello, f\n")
        self.fails(DENIED, "call", "hello", env=first, says="revoked")
        # A stolen machine shuts out his others, too, and not the next one.
        cert = os.path.join(self.folder_of(environ), "cert.pem")
        serial = run(["openssl", "x509", "-noout", "-serial", "-in", cert]).stdout.decode().strip().partition("=")[2].lower()
        cluster.skep("ca", "revoke", serial, "--yes")
        wait_for(lambda: cluster.skep("call", "hello", env=environ, check=False).returncode == DENIED, "the stolen one is out")
        environ = again("tablet")
        self.assertEqual(cluster.skep("call", "hello", "--data", "f", env=environ).stdout, b"hello, f\n")
        cluster.skep("ca", "revoke", "user/frank", "--yes")
        wait_for(lambda: cluster.skep("call", "hello", env=environ, check=False).returncode == DENIED, "frank is out again")

    # -- Renewal --

    def test_a_user_renews(self):
        cluster = self.cluster
        folder = self.issue("user", "renewer", valid="5m")
        environ = cluster.context("renewer", folder, ("s1", "s2", "s3"))
        with open(os.path.join(folder, "cert.pem"), "rb") as f:
            before = f.read()
        cluster.skep("ca", "renew", env=environ)
        with open(os.path.join(folder, "cert.pem"), "rb") as f:
            self.assertNotEqual(f.read(), before)
        self.assertEqual(cluster.skep("call", "hello", "--data", "r", env=environ).stdout, b"hello, r\n")

    def test_a_persons_certificate_is_renewed_behind_a_command(self):
        cluster = self.cluster
        folder = self.issue("user", "busy", valid="1m")  # valid since 5 minutes ago: two thirds are over
        lasting = self.issue("user", "lasting", valid="400h")
        for name, renews in ((folder, True), (lasting, False)):
            with open(os.path.join(name, "cert.pem"), "rb") as f:
                before = f.read()
            environ = cluster.context("busy", name, ("s1", "s2", "s3"))
            self.assertEqual(cluster.skep("function", "list", env=environ).stderr, b"")
            with open(os.path.join(name, "cert.pem"), "rb") as f:
                self.assertEqual(f.read() != before, renews)
            self.assertEqual(cluster.skep("call", "hello", "--data", "r", env=environ).stdout, b"hello, r\n")

    def test_a_scheduler_renews_and_starts_again(self):
        """Its configured certificate may lie where it cannot write, and runs out."""
        cluster = self.cluster
        cluster.leave_enforce()  # in mode enforce a follower sends the asker to the leader
        index = cluster.metric("skep_raft_applied_index", wait_for(cluster.leader, "a leader"))
        folder = os.path.join(cluster.data, "s3")
        cert = os.path.join(folder, "cert.pem")
        cluster.kill("s3", signal.SIGTERM)
        cluster.skep("ca", "issue", "scheduler", "s3", "--cluster", "dev", "--dir", self.ca, "--out", folder, "--valid", "20s")
        with open(cert, "rb") as f:
            configured = f.read()
        cluster.restart("s3")
        wait_for(lambda: os.path.exists(os.path.join(folder, "data", "pki", "key.pem")), "s3 has a new certificate")
        wait_for(lambda: run(["openssl", "x509", "-noout", "-checkend", "0", "-in", cert]).returncode == 1,
                 "the configured one has run out", 60)
        with open(cert, "rb") as f:
            self.assertEqual(f.read(), configured)
        environ = cluster.context("s3-alone", os.path.join(cluster.data, "user"), ("s3",))
        for when in ("before", "after"):
            saved = os.path.join(cluster.folder, f"{when}-the-restart")
            wait_for(lambda: cluster.metric("skep_raft_applied_index", "s3", check=False) >= index, "s3 knows the mode")
            wait_for(lambda: cluster.skep("backup", "create", saved, "--stale", env=environ, check=False).returncode == DONE,
                     "a backup by s3")
            self.assertEqual(cluster.rows("backup", "verify", saved, "--cluster-key", f"{cluster.data}/cluster.key")[0]["signed_by"], "s3")
            if when == "before":
                cluster.kill("s3", signal.SIGTERM)
                cluster.restart("s3")

    def test_an_agent_renews_without_losing_connections(self):
        cluster = self.cluster
        folder = os.path.join(cluster.data, "n2")
        cluster.kill("n2", signal.SIGTERM)
        cluster.skep("ca", "issue", "agent", "n2", "--cluster", "dev", "--dir", self.ca, "--out", folder, "--valid", "60s")
        with open(os.path.join(folder, "cert.pem"), "rb") as f:
            short = f.read()
        at = {name: len(cluster.log(name)) for name in ("s1", "s2", "s3")}
        cluster.restart("n2")

        def renewed():
            with open(os.path.join(folder, "cert.pem"), "rb") as f:
                return f.read() != short

        wait_for(renewed, "the agent has a new certificate")
        wait_for(lambda: cluster.nodes()["n2"]["state"] == "ready", "n2 is ready")
        for name, size in at.items():
            lines = [line for line in cluster.log(name)[size:].splitlines() if "event=disconnected" in line]
            self.assertEqual([line for line in lines if "role=agent name=n2" in line], [], name)


class Away(ClusterCase):
    """A scheduler that was away catches up by a snapshot."""

    SCHEDULERS, AGENTS = 3, 1
    SPAWNS = 12000  # more than the log keeps behind a snapshot

    def test_a_revocation_in_a_snapshot_ends_live_connections(self):
        cluster = self.cluster
        cluster.deploy_example("hello")
        for name in ("s1", "s2", "s3"):
            cluster.kill(name)
            cluster.configure_raft(name, "snapshot_entries: 1024")
        cluster.restart("s1")
        cluster.restart("s2")
        wait_for(cluster.leader, "a leader")
        cluster.skep("ca", "revoke", "agent/n1", "--yes")
        cluster.skep("spawn", "hello", "--each", "--delay", "1h", "--ttl", "2h", input=b"x\n" * self.SPAWNS, timeout=120)
        cluster.kill("s1")
        cluster.kill("s2")
        at = len(cluster.log("s3"))
        cluster.restart("s3")
        wait_for(lambda: re.search(r"event=connected .*role=agent name=n1", cluster.log("s3")[at:]), "s3 lets n1 in")
        cluster.restart("s1")
        cluster.restart("s2")
        wait_for(lambda: re.search(r'event="revoked connection closed" .*name=n1', cluster.log("s3")[at:]),
                 "s3 closes the connection of n1", 60)


class OneSigner(ClusterCase):
    """Only s1 holds the CA's key, and s2 leads."""

    SCHEDULERS, AGENTS = 2, 1

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        config = os.path.join(cluster.data, "s2", "config.yaml")
        with open(config, encoding="utf-8") as f:
            text = re.sub(r"^ca_key:.*\n", "", f.read(), flags=re.M)
        with open(config, "w", encoding="utf-8") as f:
            f.write(text)
        cluster.kill("s2", signal.SIGTERM)
        cluster.restart("s2")
        cluster.transfer("s2")

    def restart_with(self, role, name, valid):
        """Restarts a daemon with a certificate that lives so long."""
        cluster = self.cluster
        cluster.kill(name, signal.SIGTERM)
        cluster.skep("ca", "issue", role, name, "--cluster", "dev", "--dir", os.path.join(cluster.data, "ca"),
                     "--out", os.path.join(cluster.data, name), "--valid", valid)
        cluster.restart(name)

    def test_an_agent_renews_though_the_leader_cannot_sign(self):
        cluster = self.cluster
        self.assertEqual(cluster.leader(), "s2")
        self.restart_with("agent", "n1", "60s")
        # An agent that reaches s1 before it knows the leader renews there, and asks the leader 20 s later.
        wait_for(lambda: re.search('holds no CA key.*event="certificate renewed"', cluster.log("n1"), re.S),
                 "the agent has a new certificate after the leader's refusal", 45)

    def test_a_person_is_warned_where_nobody_signs(self):
        cluster, folder = self.cluster, os.path.join(self.cluster.folder, "warned")
        cluster.skep("ca", "issue", "user", "warned", "--cluster", "dev", "--dir", os.path.join(cluster.data, "ca"),
                     "--out", folder, "--valid", "1m")
        said = cluster.skep("function", "list", env=cluster.context("warned", folder, ("s2",))).stderr
        self.assertRegex(said, b"your certificate for warned expires in 0 hours and could not be renewed: .*holds no CA key")
        self.assertEqual(cluster.skep("function", "list", env=cluster.context("warned", folder, ("s2", "s1"))).stderr, b"")

    def test_the_end_of_a_certificate_that_is_not_renewed_is_told(self):
        def ends(name):
            return self.cluster.metric("skep_certificate_expiry_time_seconds", name, check=False)

        self.restart_with("scheduler", "s2", "2m")
        wait_for(lambda: "own certificate expires" in self.cluster.log("s2"), "s2 warns")
        self.assertLess(wait_for(lambda: ends("s2"), "s2 is connected"), wait_for(lambda: ends("s1"), "s1 is connected"))
        self.assertNotIn("own certificate expires", self.cluster.log("s1"))
