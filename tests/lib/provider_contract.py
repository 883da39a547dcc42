"""The conformance test of a node pool's provider (docs/operate/pool-providers.md). It is one sequence, since a request may take seconds."""

import json

from cluster import run


class ProviderContract:
    """A mixin for a TestCase that sets `command`, `environ` and OPTIONS, and defines add_twins."""

    command, environ, OPTIONS = None, None, {}

    def add_twins(self, machine):
        """Starts two machines with this name in the pool cpu of the cluster one, as a faulty cloud would."""
        raise NotImplementedError

    def ask(self, do, machine=None, token="t1", options=None, **more):
        """The provider's answer; None if there is no output."""
        request = {"do": do, "cluster": "one", "pool": "cpu", "labels": {}, "options": {**self.OPTIONS, **(options or {})}, "later": [], **more}
        if machine is not None:
            request["machine"] = machine
        if do == "add":
            request |= {"token": token, "user_data": f"#!/bin/sh\n# {token}\n"}
        return self.send(json.dumps(request).encode())

    def send(self, text):
        done = run(self.command, input=text, env=self.environ, timeout=120)
        self.assertEqual(done.returncode, 0, done.stderr)
        return json.loads(done.stdout) if done.stdout else None

    def listed(self, **more):
        answer = self.ask("list", **more)
        self.assertTrue(answer["ok"], answer)
        return sorted(answer["machines"], key=lambda m: m["machine"])

    def test_the_contract(self):
        added = self.ask("add", "cpu-a")
        self.assertTrue(added["ok"], added)
        self.assertEqual(self.ask("add", "cpu-a", token="t2"), added, "a repeated add finds the machine, whatever its token")
        self.add_twins("cpu-b")
        machines = self.listed()
        self.assertEqual([m["machine"] for m in machines], ["cpu-a", "cpu-b", "cpu-b"])
        self.assertEqual(machines[0]["id"], added["id"])
        self.assertLessEqual({m["state"] for m in machines}, {"booting", "running"})

        self.assertEqual(self.listed(pool="gpu"), [])
        self.assertEqual(self.ask("remove", "cpu-a", cluster="two"), {"ok": True}, "there is none in that cluster, which is no error")
        self.assertEqual(self.ask("remove", "cpu-b", options={"unknown": "1"}), {"ok": True}, "a bad option does not prevent a removal")
        self.assertEqual([m["machine"] for m in self.listed()], ["cpu-a"], "remove ends all machines of the name, and no other")

    def test_a_bad_request_is_invalid(self):
        answer = self.ask("add", "cpu-c", options={"unknown": "1"})
        self.assertEqual(answer["error"], "invalid")
        self.assertIn("unknown", answer["message"])
        for answer in (self.ask("remove", "*"), self.ask("remove"), self.ask("reboot", "cpu-a"), self.send(b"[]"), self.send(b"{")):
            self.assertEqual((answer["ok"], answer["error"]), (False, "invalid"), answer)
