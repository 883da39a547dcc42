"""The leader is killed in each state of a canary release, under traffic. The release goes on, and skep deploy follows it to its end."""

import unittest

from canaries import FAILS, answers, deploying, project, traffic
from cluster import DONE, FAILED, HOLD, ClusterCase, wait_for

RELEASE_SECONDS = 180


class LeaderKills(ClusterCase):
    SCHEDULERS = 3

    def status(self, name):
        return next((row for row in self.cluster.rows("release", "status") if row["function"] == name), {})

    def reach(self, name, state, share):
        wait_for(lambda: {"state": state, "share": share}.items() <= self.status(name).items(), f"{state} at {share}", RELEASE_SECONDS)

    def kill_in(self, name, state, share):
        """The next leader must know the same release, and no earlier step of it."""
        self.reach(name, state, share)
        before, leader = self.status(name), self.cluster.elected()
        self.cluster.kill(leader)
        self.cluster.restart(leader)
        self.cluster.elected()
        after = self.status(name)
        self.assertEqual((after["id"], after["revision"]), (before["id"], before["revision"]))
        self.assertGreaterEqual(after["step"], before["step"])
        return after

    def calls(self, name):
        return traffic(lambda: self.cluster.skep("call", name, check=False).stdout, threads=3)

    def test_a_good_revision_is_promoted(self):
        self.cluster.skep("deploy", "--no-trial", project(self.cluster, "good", answers("old")))
        folder = project(self.cluster, "good", f"{HOLD}hold('start')\n{answers('new')}")
        with deploying(self.cluster, folder, "--canary", "50%,90%") as deploy:
            self.assertEqual(self.kill_in("good", "starting", "0%")["state"], "starting")
            canary = self.status("good")["revision"]
            wait_for(lambda: self.cluster.holding("good", "start"), "the canary starts")
            self.cluster.release("good", "start", canary)
            for share in ("50%", "90%"):
                self.assertEqual(self.kill_in("good", "running", share)["share"], share)
                with self.calls("good") as seen:
                    wait_for(lambda: self.status("good")["share"] != share, "the next step", RELEASE_SECONDS)
                self.assertEqual(seen.keys(), {b'"old"', b'"new"'})
            self.assertEqual(self.kill_in("good", "promoted", "100%")["current_revision"], canary)
            said = deploy.communicate(timeout=RELEASE_SECONDS)[1]
        self.assertEqual((deploy.returncode, self.cluster.call("good")), (DONE, b'"new"'), said)

    def test_a_bad_revision_is_rolled_back(self):
        self.cluster.skep("deploy", "--no-trial", project(self.cluster, "bad", answers("old")))
        with deploying(self.cluster, project(self.cluster, "bad", FAILS), "--canary", "10%,50%") as deploy:
            self.kill_in("bad", "running", "10%")
            with self.calls("bad") as seen:
                self.reach("bad", "rolled_back", "0%")
            self.assertLessEqual(seen[b""], 10)
            self.assertEqual(self.kill_in("bad", "rolled_back", "0%")["cause"], "failures")
            said = deploy.communicate(timeout=RELEASE_SECONDS)[1]
        self.assertEqual((deploy.returncode, self.cluster.call("bad")), (FAILED, b'"old"'), said)
        self.assertIn(b"invocations failed on the canary", said)


if __name__ == "__main__":
    unittest.main()
