"""How each runner hands a trace context and a scheduled time to its function."""

import json
import os
import struct
import sys
import tempfile
import unittest

from web_agent import APPS, FAILED, FIRST, HEADER, HERE, MORE, OK, PACKET, RESULT, WebCase

FUNCTIONS = f"{HERE}/functions"
PYTHON = [sys.executable, "-I", "-B", f"{HERE}/../../../agent/runners/python/skep_runner.py", FUNCTIONS]
INVOKE_TRACED, NAMED, ASK, ANSWER, TRACED = 0x42, 4, 9, 10, 8
ONE, TWO = (f"00-{digit * 32}-{digit * 16}-01" for digit in "12")
LONGEST = f"a={'x' * 254},b={'y' * 253}"


def traced(runner, context, data=b"", queue_us=5, cold=True, scheduled_ms=0):
    runner.ident += 1
    rest = (struct.pack("<Q", scheduled_ms) if scheduled_ms else b"") + context.encode()
    data = struct.pack("<QQHQB", 1, runner.ident, 9 + len(rest), queue_us, cold | (2 if scheduled_ms else 0)) + rest + data
    for at in range(0, len(data), PACKET):
        kind, flags = (INVOKE_TRACED, FIRST | NAMED) if at == 0 else (INVOKE_TRACED & 0xF, 0)
        part = data[at : at + PACKET]
        runner.sock.send(HEADER.pack(kind, flags | (MORE if at + PACKET < len(data) else 0), 1, len(part), runner.ident, 0) + part)
    return runner.ident


def output(runner, context, data=b"", **more):
    result = runner.rest(traced(runner, context, data, **more) if context is not None else runner.invoke(data, 0))
    assert result.status == OK, (result, runner.log())
    return result.data.decode()


def asked(frame):
    """The trace context and the payload of an ASK."""
    assert frame.type == ASK, frame
    rest = frame.data[56 + frame.data[6] + frame.data[7] :]
    size = 2 + struct.unpack_from("<H", rest)[0] if frame.data[4] & TRACED else 0
    return rest[2:size].decode(), rest[size:]


def answer(runner, frame, status=OK, data=b""):
    runner.send(ANSWER, frame.id, bytes(20) + data, status=status)


class Python(WebCase):
    def python(self, handler, **env):
        return self.start([*PYTHON, f"traced.py:{handler}"], **env)

    def test_the_context_has_a_carrier_and_the_next_invocation_has_none(self):
        runner = self.python("shows", SKEP_CONCURRENCY="1")
        self.assertEqual(json.loads(output(runner, ONE + LONGEST, bytes(4 << 20))), [{"traceparent": ONE, "tracestate": LONGEST}, 5, True, 4 << 20])
        self.assertEqual(json.loads(output(runner, TWO, queue_us=0, cold=False)), [{"traceparent": TWO}, 0, False, 0])
        self.assertEqual(json.loads(output(runner, None)), [{}, None, None, 0])

    def test_a_packet_without_its_trace_is_ignored(self):
        runner = self.python("shows")
        traced(runner, "short")
        runner.wait_log("traced packet lacks")
        self.assertIn(ONE, output(runner, ONE))

    def test_each_member_of_a_batch_has_its_own(self):
        runner = self.python("batch", SKEP_BATCH="3 3600000")
        members = traced(runner, ONE), runner.invoke(b"", 0), traced(runner, TWO)
        self.assertEqual([json.loads(runner.rest(ident).data) for ident in members], [{"traceparent": ONE}, {}, {"traceparent": TWO}])

    def test_a_plain_call_of_an_application_has_the_headers(self):
        runner = self.python("wsgi", SKEP_WEB="wsgi")
        self.assertEqual([output(runner, ONE + "a=1"), output(runner, None)], [f"{ONE} a=1", "None None"])

    def test_concurrent_invocations_each_continue_their_own_trace(self):
        for handler in ("on_threads", "on_a_loop"):
            runner = self.python(handler)
            traced(runner, ONE + "a=1", b"1")
            traced(runner, TWO, b"2")
            frames = [runner.frame(), runner.frame()]
            self.assertEqual(sorted(map(asked, frames)), [(ONE + "a=1", b"1"), (TWO, b"2")])
            for frame in frames:
                answer(runner, frame)

    def test_an_option_comes_before_the_current_span_and_that_before_the_invocation(self):
        runner = self.python("asks")
        span = f"00-{7:032x}-{9:016x}-01own=1"
        for how, wanted in (({}, ONE), ({"span": 9}, span), ({"options": {"trace": TWO}}, TWO), ({"options": {"trace": {}}}, ""),
                            ({"options": {"trace": {"traceparent": TWO, "tracestate": "b=2"}}}, TWO + "b=2"),
                            ({"options": {"trace": {"Traceparent": TWO, "Tracestate": "b=2", "TRACESTATE": "c=3"}}}, TWO + "b=2,c=3"),
                            ({"options": {"trace": TWO + "b=2"}}, ""), ({"span": 0}, ONE)):
            for by in ("call", "spawn", "map"):
                traced(runner, ONE, json.dumps({"by": by, **how}).encode())
                frame = runner.frame()
                self.assertEqual(asked(frame), (wanted, b"1"), (by, how))
                answer(runner, frame, FAILED)
                self.assertEqual(runner.frame().type, RESULT)


class Others(WebCase):
    def test_a_c_handler_has_it_in_its_call(self):
        for concurrency in ("1", "4"):
            runner = self.start([os.environ["C_FUNCTION"]], SKEP_CONCURRENCY=concurrency)
            self.assertEqual(output(runner, ONE + LONGEST, b"trace"), f"{ONE}|{LONGEST}|5|1")
            self.assertEqual(output(runner, TWO, b"trace", cold=False), f"{TWO}||5|0")
            self.assertEqual(output(runner, None, b"trace"), "||0|0")

    def test_a_command_has_it_in_place_of_the_manifests_variables(self):
        command = [os.environ["COMMAND_RUNNER"], "--", "env"]

        def variables(runner, context):
            return sorted(line for line in output(runner, context).splitlines() if line.startswith(("TRACEPARENT=", "TRACESTATE=")))

        runner = self.start(command)
        self.assertEqual(variables(runner, ONE + LONGEST), [f"TRACEPARENT={ONE}", f"TRACESTATE={LONGEST}"])
        self.assertEqual(variables(runner, None), [])
        runner = self.start(command, TRACEPARENT=TWO, TRACESTATE="b=2")
        self.assertEqual(variables(runner, ONE), [f"TRACEPARENT={ONE}"])
        self.assertEqual(variables(runner, None), [f"TRACEPARENT={TWO}", "TRACESTATE=b=2"])

    def test_a_server_has_it_in_the_headers_of_a_plain_call(self):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        runner = self.start([os.environ["SERVER_RUNNER"], APPS, sys.executable, "-B", "server.py", "unix", "${SKEP_SOCKET}"],
                            PORT=self.own_port(), SKEP_SOCKET=f"{folder}/s")
        self.assertEqual([output(runner, ONE + "a=1", b"trace"), output(runner, None, b"trace")], [f"{ONE} a=1", "None None"])


class ScheduledTime(WebCase):
    MS, TEXT = 1801384200000, "2027-01-31T08:30:00Z"

    def outputs(self, runner, data=b""):
        """Of a scheduled run, and of the invocation after it."""
        return [output(runner, "", data, scheduled_ms=self.MS), output(runner, None, data)]

    def test_a_python_handler_has_it_in_its_context(self):
        runner, date = self.start([*PYTHON, "traced.py:scheduled"]), "2027-01-31T08:30:00+00:00"
        self.assertEqual([json.loads(text) for text in self.outputs(runner)], [[date, {}, None], [None, {}, None]])
        self.assertEqual(json.loads(output(runner, ONE, scheduled_ms=self.MS)), [date, {"traceparent": ONE}, 5])

    def test_a_c_handler_has_it_in_its_call(self):
        for concurrency in ("1", "4"):
            self.assertEqual(self.outputs(self.start([os.environ["C_FUNCTION"]], SKEP_CONCURRENCY=concurrency), b"scheduled"), [str(self.MS), "0"])

    def test_a_command_has_it_in_a_variable(self):
        runner = self.start([os.environ["COMMAND_RUNNER"], "--", "sh", "-c", 'printf %s "${SKEP_SCHEDULED_TIME-unset}"'])
        self.assertEqual(self.outputs(runner), [self.TEXT, "unset"])

    def test_an_application_and_a_server_have_it_in_a_header(self):
        self.assertEqual(self.outputs(self.start([*PYTHON, "traced.py:wsgi_scheduled"], SKEP_WEB="wsgi")), [self.TEXT, "None"])
        folder = self.enterContext(tempfile.TemporaryDirectory())
        runner = self.start([os.environ["SERVER_RUNNER"], APPS, sys.executable, "-B", "server.py", "unix", "${SKEP_SOCKET}"],
                            PORT=self.own_port(), SKEP_SOCKET=f"{folder}/s")
        self.assertEqual(self.outputs(runner, b"scheduled"), [self.TEXT, "None"])


if __name__ == "__main__":
    unittest.main()
