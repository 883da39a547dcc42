"""A scheduled run knows its time. tests/component/runners/traces_test.py has the cases of each runner."""

import datetime
import json
import pathlib

from cluster import ClusterCase, wait_for
from sandboxes_test import CLIENTS, SMALL
from web import Api

YEARLY = "[{name: a, cron: '@yearly'}]"
RETRIED = """
def handle(_, context):
    print("attempt", context.attempt, context.invocation_id, context.scheduled_time.timestamp(), flush=True)
    if context.attempt == 1:
        raise ValueError("not yet")
"""
NODE = """
import http from "node:http";
import { scheduledTime } from "./skep.mjs";
http.createServer((request, response) => response.end(String(scheduledTime(request)?.toISOString()))).listen(process.env.PORT);
"""
APP = """
import skep
app = skep.App("timed")
@app.function(schedule=skep.Cron("0 0 1 1 *"))
def plain():
    print("for", skep.scheduled_time(), flush=True)
    return skep.scheduled_time()
@app.function(schedule=skep.Cron("0 0 1 1 *"))
async def looping():
    print("for", skep.scheduled_time(), flush=True)
    return skep.scheduled_time()
"""
# A runner that reads trace contexts, but no scheduled time. It answers with the type of each packet that it gets.
OLD_RUNNER = """#!/usr/bin/python3
import os, struct
HEADER = struct.Struct("<BBHIQQ")
os.write(3, HEADER.pack(1, 1, 7, 0, 1, 1))
while (packet := os.read(3, 1 << 16)) and packet[0] != 7:
    os.write(3, HEADER.pack(3, 1, 0, 2, HEADER.unpack_from(packet)[4], 0) + b"%02x" % packet[0])
"""


class ScheduledTime(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    def run_now(self, name):
        """The run's output, and the time that its record has."""
        invocation = self.cluster.skep("schedule", "run", name).stdout.split()[-1].decode()
        output = self.cluster.skep("result", invocation, "--wait").stdout.decode().strip().strip('"')
        return output, datetime.datetime.fromtimestamp(self.cluster.rows("invocation", "show", invocation)[0]["scheduled_ms"] / 1000, datetime.timezone.utc)

    def test_runs_keep_their_times_across_attempts_and_leaders(self):
        cluster = self.cluster
        cluster.deploy_python("retried", RETRIED, schedules="[{name: a, cron: '@every 3s', catch_up: 9}]", retries="{max: 1, backoff: 4s}", **SMALL)
        self.addCleanup(cluster.deploy_python, "retried", RETRIED)
        wait_for(lambda: b"attempt 1" in cluster.skep("logs", "retried", check=False).stdout, "a first attempt", 60)
        cluster.transfer(cluster.followers()[0])

        def done():
            rows = [row for row in cluster.rows("invocation", "list", "retried") if row["state"] == "done"]
            return len(rows) >= 2 and rows

        rows = wait_for(done, "two runs are done", 90)
        web = json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())
        api = Api(web["url"], web["token"], web["ca"])
        for row in rows:
            shown = api.ok("GET", f"/invocations/{row['invocation']}")
            self.assertEqual((shown["schedule"], shown["scheduled_ms"] % 3000), ("a", 0))
            wanted = [f"attempt {attempt} {row['invocation']} {shown['scheduled_ms'] / 1000}".encode() for attempt in (1, 2)]
            wait_for(lambda: all(line in cluster.skep("logs", row["invocation"]).stdout for line in wanted), f"the log has {wanted}")
        self.assertEqual(len({row["scheduled_ms"] for row in rows}), len(rows))

    def test_a_node_server(self):
        files = {"main.mjs": NODE, "skep.mjs": (CLIENTS / "node/skep.mjs").read_text()}
        self.cluster.deploy_files("node", files, server="[node, main.mjs]", schedules=YEARLY)
        output, time = self.run_now("node")
        self.assertEqual((datetime.datetime.fromisoformat(output), self.cluster.call("node").strip()), (time, b"undefined"))

    def test_the_functions_of_an_application(self):
        path = pathlib.Path(self.cluster.folder, "timed.py")
        path.write_text(APP)
        self.cluster.skep("deploy", path, timeout=180)
        for name in ("timed-plain", "timed-looping"):
            line = f"for {self.run_now(name)[1]}".encode()
            wait_for(lambda: line in self.cluster.skep("logs", name).stdout, f"the log has {line}")
            self.assertIsNone(json.loads(self.cluster.call(name)))

    def test_an_older_runner_gets_a_plain_invocation(self):
        folder = pathlib.Path(self.cluster.folder, "old")
        folder.mkdir()
        (folder / "skep.yaml").write_text(f"name: old\nruntime: c\nhandler: ./runner\nschedules: {YEARLY}\n")
        (folder / "runner").write_text(OLD_RUNNER)
        (folder / "runner").chmod(0o755)
        self.cluster.skep("deploy", folder)
        self.assertEqual(self.run_now("old")[0], "02")
