"""400 days of ordinary use, with a holiday of three weeks. Whatever stops has had an alert before. A wrong date locks nobody out."""

import json
import os
import signal
import unittest
from pathlib import Path
from unittest import mock

from cluster import DONE, FAILED, ClusterCase, run, wait_for
from seal_test import FAKETIME

DAYS, STEP, HOLIDAY, AWAY = 400, 2, range(190, 212), 100
# A scheduler checks its own certificate each minute of real time, and when it starts.
RESTART_EVERY = 6
# Days pass faster here than the node reports its clock, and users renew only under a confirmed clock.
CONFIRM_EVERY = 14


@unittest.skipUnless(FAKETIME, "needs faketime's library")
class CalendarCase(ClusterCase):
    AGENTS = 1

    def set_day(self, day):
        self.clock.with_suffix(".new").write_text(f"+{day}d\n")
        self.clock.with_suffix(".new").replace(self.clock)

    def person(self, name, grant):
        env = {**self.cluster.environ, "SKEP_CONTEXTS": os.path.join(self.cluster.folder, name, "contexts.yaml")}
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", name, "--grant", grant).stdout
        self.cluster.skep("join", "--token-file", "-", "--name", name, env=env, input=token)
        return env

    def program(self, *command):
        """The environment of a program that has the token which the command prints."""
        url = json.loads(Path(self.cluster.contexts).with_name("web.json").read_text())["url"]
        return {**self.cluster.environ, "SKEP_URL": url, "SKEP_CA": f"{self.cluster.data}/ca/ca.crt",
                "SKEP_TOKEN": self.cluster.skep("token", *command).stdout.decode().strip()}

    def works(self, env):
        return self.cluster.skep("whoami", env=env, check=False).returncode == DONE

    def renewed(self, name):
        """Whether the daemon has renewed its certificate of 45 days since the last step."""
        command = ["openssl", "x509", "-checkend", 44 * 86400, "-in", f"{self.cluster.data}/{name}/cert.pem"]
        return run(command, env=self.cluster.environ).returncode == 0

    def setUp(self) -> None:
        super().setUp()
        cluster, self.clock = self.cluster, Path(self.cluster.folder, "clock")
        self.set_day(0)
        self.enterContext(mock.patch.dict(cluster.environ, LD_PRELOAD=FAKETIME, FAKETIME_TIMESTAMP_FILE=str(self.clock), FAKETIME_NO_CACHE="1",
                                          DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1", FAKETIME_FORCE_MONOTONIC_FIX="0"))
        for name in ("n1", "w1", "s1"):
            cluster.kill(name, signal.SIGTERM)
            cluster.restart(name)
        wait_for(lambda: self.works(cluster.environ), "the cluster answers")

    def renews(self, env: dict[str, str]) -> bool:
        return self.cluster.skep("ca", "renew", env=env, check=False).returncode == DONE


class WrongDate(CalendarCase):
    def test_a_renewal_locks_nobody_out(self) -> None:
        cluster, kim = self.cluster, self.person("kim", "viewer@default")
        true_date = {**kim, "LD_PRELOAD": ""}
        cluster.kill("n1")
        cluster.kill("s1", signal.SIGTERM)
        self.set_day(2)
        cluster.restart("s1")
        wait_for(lambda: self.works(kim), "the scheduler answers")
        self.fails(FAILED, "ca", "renew", env=kim, says="have not confirmed the scheduler's clock")
        self.assertTrue(self.works(true_date))
        cluster.restart("n1")
        wait_for(lambda: self.renews(cluster.environ), "the node confirms the date")
        self.fails(FAILED, "ca", "renew", env=true_date, says="ahead of this machine's")
        self.assertTrue(self.works(true_date))


class JoinUnderWrongDate(CalendarCase):
    def test_a_certificate_keeps_its_lifetime(self) -> None:
        cluster = self.cluster
        cluster.kill("n1")
        cluster.kill("s1", signal.SIGTERM)
        self.set_day(2)
        cluster.restart("s1")
        wait_for(lambda: self.works(cluster.environ), "the scheduler answers")
        kim = self.person("kim", "root@cluster")
        self.assertTrue(self.works(kim))
        self.assertTrue(self.works({**kim, "LD_PRELOAD": ""}))
        certificate, = Path(cluster.folder, "kim").rglob("cert.pem")
        lasts = [run(["openssl", "x509", "-checkend", days * 86400, "-in", certificate]).returncode == 0 for days in (44, 45)]
        self.assertEqual(lasts, [True, False])

        self.set_day(44.5)
        cluster.kill("s1", signal.SIGTERM)
        cluster.restart("s1")
        wait_for(lambda: self.works(kim), "the scheduler answers")
        token = cluster.skep("ca", "token", "--role", "user", env=kim).stdout
        lee = {**kim, "SKEP_CONTEXTS": f"{cluster.folder}/lee/contexts.yaml"}
        self.fails(FAILED, "join", "--token-file", "-", "--name", "lee", env=lee, input=token, says="have not confirmed the scheduler's clock")


class Calendar(CalendarCase):
    def test_nothing_stops_without_an_alert(self):
        cluster, probe = self.cluster, self.person("probe", "viewer@default")
        cluster.deploy_python("echo", "def handle(p):\n    return p\n")
        users = {"admin": cluster.environ, "worker": self.person("worker", "developer@default"), "away": self.person("away", "viewer@default")}
        tokens = {name: self.program("create", name, "--role", role, "--in", "cluster", "--for", f"{days * 24}h")
                  for name, role, days in (("monitor", "viewer", 500), ("service", "invoker", 90), ("forgotten", "invoker", 30))}
        warned, stopped = set(), set()
        for day in range(STEP, DAYS + 1, STEP):
            # The scheduler stops before renewals are due, since a daemon pauses after an interrupted renewal.
            if restarts := day % RESTART_EVERY == 0:
                cluster.kill("s1", signal.SIGTERM)
            self.set_day(day)
            if restarts:
                cluster.restart("s1")
            wait_for(lambda: self.renewed("n1") and self.renewed("w1") and self.works(tokens["monitor"]), f"day {day}: the daemons work")
            if day % CONFIRM_EVERY == HOLIDAY.stop % CONFIRM_EVERY:
                wait_for(lambda: self.renews(probe), f"day {day}: the node confirms the date")
            alerts = {row["object"] for row in cluster.rows("alerts", env=tokens["monitor"]) if row["kind"] == "credential_expires"}
            working = day not in HOLIDAY and day % 7 < 5
            active = {f"token.{name}": env for name, env in tokens.items()}
            active |= {name: env for name, env in users.items() if working and (name != "away" or not AWAY < day < DAYS - 7)}
            stopped |= {name for name, env in active.items() if name not in stopped and not self.works(env)}
            self.assertLessEqual(stopped, warned, f"day {day}")
            warned |= alerts
            if working and "token.service" in alerts:
                tokens["service"] = self.program("rotate", "service")
        self.assertEqual(stopped, {"token.forgotten", "away"})
        self.assertEqual(warned, {"token.forgotten", "away", "token.service"})
        self.assertIn(b"7", cluster.call("echo", "7", env=tokens["service"]))
        self.assertIn(b".recovery", cluster.skep("whoami", env=users["away"], check=False).stderr)
