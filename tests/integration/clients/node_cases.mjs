// The Node client against mock_api.py; node_test.py starts both.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { once } from "node:events";
import { copyFileSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { dirname, join } from "node:path";
import { Readable } from "node:stream";
import test from "node:test";
import * as skep from "../../../clients/node/skep.mjs";

const MODULE = new URL("../../../clients/node/skep.mjs", import.meta.url);
const control = (verb, name) => new skep.Client().fn("control").call([verb, name]);
const range = (count) => [...Array(count).keys()];
const script = (code) => ["--input-type=module", "-e", `import * as skep from "${MODULE}"; ${code}`];

// A function that no other test has; facts() is what the mock has seen of it.
let made = 0;
function own(kind = "echo", options = {}) {
  const f = new skep.Client(options).fn(`${kind}.${made++}`);
  return Object.assign(f, { facts: () => control("facts", f.name) });
}

async function thrown(Kind, action) {
  const error = await (async () => action())().then(() => assert.fail(`no ${Kind.name}`), (caught) => caught);
  assert.equal(error.constructor, Kind, error.stack);
  return error;
}

async function withEnvironment(changes, action) {
  const before = { ...process.env };
  Object.assign(process.env, changes);
  try {
    await action();
  } finally {
    Object.assign(process.env, before);
  }
}

test("the types name all that is exported", () => {
  const declared = [...readFileSync(new URL("skep.d.mts", MODULE), "utf8").matchAll(/^export (?:class|function|const) (\w+)/gm)];
  assert.deepEqual(declared.map((match) => match[1]).sort(), Object.keys(skep).sort());
});

test("values come back as they went, over one connection", async () => {
  const f = own();
  for (const value of [null, "x", "123", "", 123, { é: [1.5, null] }, Buffer.from([255, 0]), Buffer.from("no json")]) {
    assert.deepEqual(await f.call(value), value);
  }
  assert.equal(await f.call(new TextEncoder().encode("[12]").subarray(1, 3)), 12);
  assert.equal((await f.facts()).connections, 1);
  assert.ok((await f.call(Buffer.alloc(4 << 20, 254))).equals(Buffer.alloc(4 << 20, 254)));
  assert.equal(await skep.fn("echo", { output: "text" }).call(123), "123");
  assert.deepEqual(await skep.fn("team/f", { output: "bytes" }).call(1, { timeout: "1m30s" }), Buffer.from("1"));
  assert.deepEqual((await control("facts", "team/f")).options, { timeout_ms: 90000 });
  await skep.fn("team/f").call(1, { revision: "123456" });
  assert.deepEqual((await control("facts", "team/f")).options, { revision: 123456 });
  await thrown(skep.Failed, () => skep.fn("echo", { output: "json" }).call(Buffer.from("{")));
});

// The trace headers, which must be the same for each way to invoke.
async function traceSent(options) {
  const seen = [];
  for (const way of [(f) => f.call(1, options), (f) => f.spawn(1, options), (f) => f.map([1], options).toArray(), (f) => all(f.stream(1, options))]) {
    const f = own();
    await way(f);
    seen.push((await f.facts()).trace);
  }
  seen.forEach((each) => assert.deepEqual(each, seen[0]));
  return seen[0];
}

test("a trace context comes from the option or the active span, and never fails a request", async () => {
  const ids = { traceId: "1".repeat(32), spanId: "2".repeat(16) }, traceparent = `00-${ids.traceId}-${ids.spanId}-01`;
  assert.deepEqual(await traceSent({}), [null, null]);
  assert.deepEqual(await traceSent({ trace: traceparent }), [traceparent, null]);
  assert.deepEqual(await traceSent({ trace: new Headers({ traceparent, tracestate: "a=1" }) }), [traceparent, "a=1"]);
  assert.deepEqual(await traceSent({ trace: { traceparent, tracestate: "a=1\r\nHost: other" } }), [traceparent, null]);
  assert.deepEqual(await traceSent({ trace: { Traceparent: traceparent, TraceState: "a=1" } }), [traceparent, "a=1"]);
  await thrown(skep.Invalid, () => own().call(1, { trace: 7 }));
  const api = Symbol.for("opentelemetry.js.api.1"), span = { spanContext: () => ({ ...ids, traceFlags: 1, traceState: { serialize: () => "b=2" } }) };
  globalThis[api] = { context: { active: () => ({ getValue: (key) => (key === Symbol.for("OpenTelemetry Context Key SPAN") ? span : undefined) }) } };
  try {
    assert.deepEqual(await traceSent({}), [traceparent, "b=2"]);
    assert.deepEqual(await traceSent({ trace: {} }), [null, null]);
  } finally {
    delete globalThis[api];
  }
});

const END = [5, '{"code":"OK"}'];

async function all(items) {
  const found = [];
  for await (const item of items) found.push(item);
  return found;
}

test("a stream decodes each kind, over one connection", async () => {
  const f = own("items");
  const items = [[4, "12"], [1, "12\n"], [2, "12"], [0, "12"], [0x84, "\xc3"], [4, "\xa9"], [4, ""], END];
  for (const _ of range(2)) assert.deepEqual(await all(f.stream(items)), ["12", 12, Buffer.from("12"), 12, "é", ""]);
  assert.equal((await f.facts()).connections, 1);
  assert.equal((await all(skep.fn("items", { output: "text" }).stream([[2, "a\xc3"], [2, "\xa9"], END]))).join(""), "aé");
});

test("an answer that is not a stream is no output", async () => {
  assert.match((await thrown(skep.Unknown, () => all(own("whole").stream([1, 2])))).message, /not a stream/);
});

test("a stream that breaks off throws, and is not sent again", async () => {
  const f = own("items");
  const failed = [5, '{"code":"FAILED","detail":"boom","invocation":"v-1"}'];
  for (const [Kind, rest] of [[skep.Unknown, ["drop"]], [skep.Unknown, []], [skep.Failed, [[0x84, "half"], failed]]]) {
    assert.equal((await thrown(Kind, () => all(f.stream([[4, "a"], ...rest], { again: true })))).invocation, "v-1");
  }
  assert.equal((await f.facts()).calls, 3);
});

test("leaving a stream, or its signal, cancels", async () => {
  const f = own("items");
  for await (const item of f.stream([[4, "a"], "hang"])) if (item === "a") break;
  const stop = new AbortController();
  const items = f.stream([[4, "a"], "hang"], { signal: stop.signal });
  await items.next();
  stop.abort(new RangeError("enough"));
  assert.equal((await control("await", `${f.name} left 2`)).left, 2);
  await thrown(RangeError, () => items.next());
});

test("each problem has its error and is not sent again", async () => {
  const f = own("problem");
  const kinds = { FAILED: skep.Failed, CRASHED: skep.Crashed, TIMEOUT: skep.Timeout, UNKNOWN: skep.Unknown, CANCELED: skep.Canceled, LIMIT: skep.Busy,
    DENIED: skep.Denied, NOT_FOUND: skep.Invalid, INVALID: skep.Invalid, UNAVAILABLE: skep.Unreachable, IO: skep.SkepError };
  for (const [code, Kind] of Object.entries(kinds)) {
    const invocation = Kind === skep.Busy ? undefined : "v-1";
    const error = await thrown(Kind, () => f.call({ status: 500, code, detail: "why", invocation, retry_after_ms: 200 }));
    assert.deepEqual([error.code, error.message, error.invocation, error.retryAfter], [code, "why", invocation, 200]);
  }
  assert.equal((await f.facts()).calls, Object.keys(kinds).length);
  await thrown(skep.Failed, () => f.call({ status: 429, code: "LIMIT", invocation: "v-1", retry_after_ms: 200 }));
});

test("answers that are not whole or not ours are unknown", async () => {
  const f = own("raw");
  const ok = "HTTP/1.1 200 OK\r\nConnection: close\r\n";
  for (const answer of [`${ok}Content-Length: 5\r\n\r\n12`, `${ok}Transfer-Encoding: chunked\r\n\r\n1\r\n4\r\n`, `${ok}\r\n12`, "SSH-2.0\r\n\r\n",
    "HTTP/1.1 502 Bad\r\nConnection: close\r\nContent-Length: 6\r\n\r\n<html>"]) {
    await thrown(skep.Unknown, () => f.call(Buffer.from(answer)));
  }
});

test("a connection that the server closed while the program was busy is not used", async () => {
  const f = own();
  await f.call(1);
  execFileSync(process.execPath, script(`await skep.fn("control").call(["close", "${f.name}"])`));
  assert.equal(await f.call(2), 2);
  const { calls, connections } = await f.facts();
  assert.deepEqual([calls, connections], [2, 2]);
});

test("a lost answer is unknown unless twice is harmless", async () => {
  const [all, one] = [own("lose-all"), own("lose-one")];
  await thrown(skep.Unknown, () => all.call(1));
  assert.equal(await one.call(1, { again: true }), 1);
  assert.deepEqual([(await all.facts()).calls, (await one.facts()).calls], [1, 2]);
});

test("a signal ends a call, and the server sees it", async () => {
  const [f, controller] = [own("hang"), new AbortController()];
  const call = thrown(RangeError, () => f.call(1, { signal: controller.signal, again: true }));
  await control("await", `${f.name} calls`);
  controller.abort(new RangeError("enough"));
  await call;
  assert.equal((await control("await", `${f.name} left`)).left, 1);
});

test("bad arguments are named and nothing is sent", async () => {
  const f = own();
  for (const [word, action] of [["payload", () => f.call(Symbol())], ["payload", () => f.call(Buffer.alloc((1 << 30) + 1))],
    ["timout", () => f.call(1, { timout: 1 })],
    ["delay", () => f.spawn(1, { delay: "soon" })], ["key", () => f.spawn(1, { key: "a\r\nX: 1" })], ["window", () => f.map([], { window: 0 })],
    ["inputs", () => f.map("abc")], ["function", () => skep.fn("a b")], ["namespace", () => skep.fn("../a")], ["invocation", () => skep.invocation("v/../x")],
    ["in the clear", () => new skep.Client({ url: "http://skep.invalid" })], ["token", () => new skep.Client({ token: "a\r\nb" })]]) {
    assert.match((await thrown(skep.Invalid, action)).message, new RegExp(word));
  }
  assert.equal((await f.facts()).answers, undefined);
});

test("the file gives what the environment does not, but nothing about another cluster", async () => {
  const { SKEP_URL: url, SKEP_TOKEN: token, SKEP_CA: ca, SKEP_CONTEXTS } = process.env;
  const path = join(dirname(SKEP_CONTEXTS), "web.json");
  await withEnvironment({ SKEP_URL: "", SKEP_TOKEN: "", SKEP_CA: "" }, async () => {
    assert.match((await thrown(skep.Invalid, () => skep.fn("echo"))).message, /SKEP_URL is not set/);
    writeFileSync(path, "[");
    assert.match((await thrown(skep.Invalid, () => skep.fn("echo"))).message, /web\.json/);
    writeFileSync(path, JSON.stringify({ url, token, ca }));
    assert.equal(await skep.fn("echo").call(1), 1);
    process.env.SKEP_TOKEN = "skep_other";
    await thrown(skep.Denied, () => skep.fn("echo").call(1));
    writeFileSync(path, JSON.stringify({ url: "https://127.0.0.1:1", token, ca }));
    assert.match((await thrown(skep.Invalid, () => new skep.Client({ url, token }).fn("echo").call(1))).message, /not trusted/);
    process.env.SKEP_TOKEN = "";
    assert.match((await thrown(skep.Invalid, () => new skep.Client({ url }))).message, /is not for/);
    new skep.Client({ url: "https://127.0.0.1:1/" });
  });
  rmSync(path);
});

test("the path of an address names no other host", async () => {
  const url = `${process.env.CLOSED_URL}//${new URL(process.env.SKEP_URL).host}`;
  await thrown(skep.Unreachable, () => own("echo", { url, patience: 0 }).call(1));
});

test("a server that was never reached is not waited for long", async (t) => {
  const now = performance.now.bind(performance), start = now();
  Object.defineProperty(performance, "now", { value: () => start + 100 * (now() - start), configurable: true });
  t.after(() => delete performance.now);
  const f = own("echo", { url: process.env.CLOSED_URL, patience: "1d" });
  await Promise.all([thrown(skep.Unreachable, () => f.call(1)), thrown(skep.Unreachable, () => f.spawn(1))]);
});

test("a spawn has its options, and is done once when its answer is lost", async () => {
  const f = own("lose-one");
  const later = await f.spawn(Buffer.from([255]), { key: "größe 7", priority: 9, delay: "1h", deadline: 7200, ttl: "1d", timeout: 500, at: new Date(5000) });
  const { jobs, key, options } = await f.facts();
  assert.deepEqual([jobs, key], [1, "größe 7"]);
  assert.deepEqual(options, { priority: 9, delay_ms: 3600000, deadline_ms: 7200, ttl_ms: 86400000, timeout_ms: 500, at_ms: 5000 });
  assert.deepEqual(await skep.invocation(later.id).result(), Buffer.from([255]));
});

test("doubt stays and names the key", async () => {
  for (const f of [own("lose-deny"), own("lose-all", { patience: 100 })]) {
    const error = await thrown(skep.Unknown, () => f.spawn(7));
    const { jobs, key } = await f.facts();
    assert.deepEqual([jobs, key], [1, error.key]);
  }
});

test("not ended is not gone, and cancel tells whether it is canceled", async () => {
  const f = own();
  const [held, gone, done] = [await f.spawn("held"), await f.spawn("gone"), await f.spawn(1)];
  assert.equal((await thrown(skep.NotEnded, () => held.result({ timeout: 50 }))).invocation, held.id);
  assert.equal((await thrown(skep.Gone, () => gone.result())).invocation, gone.id);
  assert.equal(await done.result(), 1);
  assert.deepEqual([await held.cancel({ reason: "why" }), await held.cancel(), await done.cancel()], [true, true, false]);
  await thrown(skep.Canceled, () => held.result());
});

test("3000 inputs with 10 lost answers are in order and none doubled", async () => {
  const f = own("lossy");
  assert.deepEqual(await f.map(range(3000)).toArray(), range(3000));
  const { jobs, lost } = await f.facts();
  assert.deepEqual([jobs, lost], [3000, 10]);
});

test("errors end no map, and it asks nothing after the last result", async () => {
  const [f, seen] = [own(), []];
  const outputs = await f.map([1, "fail", "late", "gone", NaN, "crash", 2], { errors: "return", progress: (now) => seen.push(now) }).toArray();
  assert.deepEqual(outputs.map((each) => each.constructor), [Number, skep.Failed, skep.Timeout, skep.Gone, skep.Invalid, skep.Crashed, Number]);
  assert.deepEqual(seen.at(-1), { spawned: 6, ended: 7, failed: 5, total: 7 });
  const facts = await f.facts();
  assert.deepEqual([facts.asked_again, facts.longest_wait_in_vain ?? 0], [0, 0]);
  assert.equal((await thrown(skep.Failed, () => f.map([1, "fail"]).toArray())).index, 1);
});

test("the window bounds what is unread, and a reader that stops closes the inputs", async () => {
  let taken = 0, closed = false;
  function* endless() {
    try {
      for (;;) yield taken++;
    } finally {
      closed = true;
    }
  }
  for await (const output of own().map(endless(), { window: 20 })) {
    assert.ok(taken <= output + 20);
    if (output === 100) break;
  }
  assert.ok(closed);
});

test("an input may wait for the output before it", async () => {
  let read;
  async function* inputs() {
    for (let next = 0; next < 4; next++) {
      const wasRead = new Promise((resolve) => (read = resolve));
      yield next;
      await wasRead;
    }
  }
  const outputs = [];
  for await (const output of own().map(inputs())) read(outputs.push(output));
  assert.deepEqual(outputs, range(4));
});

test("unordered outputs pass those that wait, and cancel ends these", async () => {
  const outputs = own().map([...Array(300).fill("held"), 1], { ordered: false });
  assert.deepEqual((await outputs.numbered().next()).value, [300, 1]);
  assert.equal(await outputs.cancel(), 300);
  assert.deepEqual(await outputs.toArray(), []);
});

test("a full queue and unknown items are tried again, and a map goes on under its key", async () => {
  const [full, shaky] = [own("full"), own("shaky")];
  assert.deepEqual(await full.map(range(300)).toArray(), range(300));
  assert.ok((await full.facts()).refused > 0);
  for (const count of [2, 5]) assert.deepEqual(await shaky.map(range(count), { key: "night" }).toArray(), range(count));
  const { jobs, key } = await shaky.facts();
  assert.deepEqual([jobs, key], [5, "night-5"]);
});

test("a map releases large outputs, also those that wait for their turn when it is blocked", async () => {
  const [plain, cramped] = [own("echo"), own("cramped")];
  const inputs = range(20).map((n) => Buffer.alloc(20_000, 65 + n));
  await plain.map([inputs[0], 1, inputs[1]]).toArray();
  await plain.map(inputs, { release: false }).toArray();
  assert.equal((await plain.facts()).evictable, 2);
  assert.deepEqual(await cramped.map(inputs).toArray(), inputs);
  assert.equal((await cramped.facts()).evictable, 20);
});

test("a map that stays blocked is busy", async () => {
  const sealed = own("sealed", { patience: 0 });
  const outputs = sealed.map(range(20).map(() => Buffer.alloc(20_000)));
  await assert.rejects(outputs.toArray(), (error) => error instanceof skep.Busy && error.key === outputs.key);
  assert.equal((await sealed.facts()).releases, 1);
});

test("a large result without a key may be evicted once it is read", async () => {
  const f = own("echo"), large = Buffer.alloc(20_000), job = await f.spawn(large);
  for (const each of [await f.spawn(large, { key: "read" }), await f.spawn(1), job, job]) await each.result();
  assert.equal((await f.facts()).evictable, 1);
});

test("a released output is gone", async () => {
  const job = await own("echo").spawn(1);
  assert.equal(await job.result(), 1);
  await job.release();
  await assert.rejects(job.result(), skep.Gone);
});

test("a map that nobody reads says so, and one that is read tells how far it is", () => {
  const { stderr } = spawnSync(process.execPath, script(`skep.fn("lazy").map([1]); await skep.fn("echo").map([1, 2], { progress: true }).toArray()`));
  assert.match(String(stderr), /echo: 2 of 2 ended, 0 failed\n.*a map of lazy was never read/);
  assert.doesNotMatch(String(stderr), /a map of echo/);
});

// Runs the code in a process that may open only so many files.
function withFiles(files, code) {
  const prelude = 'import assert from "node:assert/strict"; const range = (count) => [...Array(count).keys()];';
  const done = spawnSync("sh", ["-c", `ulimit -n ${files}; exec "$@"`, "sh", process.execPath, ...script(prelude + code)], { encoding: "utf8" });
  assert.deepEqual([done.status, done.stderr], [0, ""]);
}

test("5000 spawns at once and their results need few descriptors", async () => {
  withFiles(256, `const { signal } = new AbortController();
    const jobs = await Promise.all(range(5000).map((i) => skep.fn("echo.crowd").spawn(i, { signal })));
    assert.deepEqual(await Promise.all(jobs.map((job) => job.result())), range(5000));`);
  assert.equal((await control("facts", "echo.crowd")).jobs, 5000);
});

test("calls of many clients wait when the program has taken most descriptors", () => {
  withFiles(128, `const { openSync } = await import("node:fs");
    range(90).forEach(() => openSync("/dev/null"));
    assert.deepEqual(await Promise.all(range(200).map((i) => new skep.Client().fn("echo").call(i))), range(200));`);
});

test("slow calls and long waits hold up no other request, and a queued call ends at its timeout", () => {
  withFiles(128, `const [f, hang, stop] = [skep.fn("echo.waits"), skep.fn("hang.waits"), new AbortController()];
    const jobs = await Promise.all(range(600).map(() => f.spawn("held")));
    const results = jobs.map((job) => job.result().catch((error) => error.name));
    await skep.fn("control").call(["await", "echo.waits awaited 600"]);
    const calls = range(200).map(() => hang.call(1, { signal: stop.signal }).catch((error) => error.name));
    await assert.rejects(hang.call(1, { timeout: 50 }), (error) => error instanceof skep.Timeout && /not sent/.test(error.message));
    assert.equal(await (await f.spawn(7)).result(), 7);
    await assert.rejects((await f.spawn("gone")).result(), skep.Gone);
    assert.deepEqual([await jobs[599].cancel(), await results[599]], [true, "Canceled"]);
    stop.abort();
    assert.deepEqual([...new Set(await Promise.all(calls))], ["AbortError"]);
    await skep.fn("control").call(["release", "echo.waits"]);
    assert.deepEqual(await Promise.all(results.slice(0, 599)), Array(599).fill("held"));`);
});

test("hundreds of slow calls run at once where descriptors allow it", () => {
  withFiles(512, `const stop = new AbortController();
    const calls = range(300).map(() => skep.fn("hang.many").call(1, { signal: stop.signal }).catch(() => {}));
    assert.equal((await skep.fn("control").call(["await", "hang.many calls 300"])).calls, 300);
    stop.abort();
    await Promise.all(calls);`);
});

test("a payload is sent as meant", async () => {
  class Point {
    x = 1;
    moved = () => 2;
  }
  class Empty {}
  const f = skep.fn("echo", { output: "text" });
  const rows = [[new Blob(["picture"]), "picture"], [Promise.resolve(new Blob(["late"])), "late"], [Promise.resolve({ a: 1 }), '{"a":1}'],
    [new TextEncoder().encode("raw").buffer, "raw"], [{ id: 2n ** 64n, low: [-1n], zero: -0 }, '{"id":18446744073709551616,"low":[-1],"zero":0}'],
    [{ list: [1, undefined], empty: new Empty(), describe() {} }, '{"list":[1,null],"empty":{}}'],
    [{ unset: undefined, at: new Date(0), p: new Point(), n: new Number(1) }, '{"at":"1970-01-01T00:00:00.000Z","p":{"x":1},"n":1}'],
    [{ b: Buffer.from([1]), o: Object.create(null), e: {} }, '{"b":{"type":"Buffer","data":[1]},"o":{},"e":{}}'], ["\ud800", '"\\ud800"']];
  for (const [payload, text] of rows) assert.equal(await f.call(payload), text);
  assert.deepEqual(await f.map(rows.map(([payload]) => payload)).toArray(), rows.map(([, text]) => text));
  const reused = Buffer.from("a");
  const first = f.spawn(reused);
  reused.write("b");
  assert.equal(await (await first).result(), "a");
});

test("a payload that JSON would change is refused with its place", async () => {
  class Hidden {
    #secret = 1;
    get secret() {
      return this.#secret;
    }
  }
  const f = own(), cycle = {};
  cycle.self = cycle;
  const anywhere = [NaN, -Infinity, new Number(NaN), new Map([["a", 1]]), new Set([1]), new Date(NaN), new Hidden(), /a/, new URLSearchParams("a=1"), () => 1,
    Object.assign(new Error("why"), { code: 1 }), Readable.from(["a"]), new Blob(["a"]).stream(), range(1).values()];
  for (const value of anywhere) assert.match((await thrown(skep.Invalid, () => f.call(value))).message, /^payload is /);
  for (const value of [...anywhere, new Blob(["a"]), Promise.resolve(1), new Float32Array(1), new ArrayBuffer(1)]) {
    assert.match((await thrown(skep.Invalid, () => f.spawn({ a: { "b c": [1, value] } }))).message, /^payload\.a\["b c"\]\[1\] is /);
  }
  for (const value of [cycle, { at: Date.now }, { toJSON() {} }]) await thrown(skep.Invalid, () => f.call(value));
  await thrown(skep.Invalid, () => f.call(new Blob(Array(1025).fill(new Blob([Buffer.alloc(1 << 20)])))));
  await thrown(skep.Timeout, () => f.call(new Promise(() => {}), { timeout: 1 }));
  assert.equal((await f.facts()).answers, undefined);
  const [failed] = await f.map([Promise.reject(new RangeError("no file"))], { errors: "return" }).toArray();
  assert.deepEqual([failed.constructor, failed.index, failed.cause.message], [skep.Invalid, 0, "no file"]);
});

test("large integers in an output stay exact", async () => {
  const f = own();
  const value = { id: 2305843009213706297n, more: [-9007199254740993n, 2n ** 60n, 10n ** 400n, 9007199254740991, 1e20, 1e300], '"1\\': '\\"2305843009213706297' };
  assert.deepEqual(await f.call(value), value);
  assert.deepEqual(await (await f.spawn(value)).result(), value);
  assert.deepEqual(await f.call(Buffer.from("[1e999]")), Buffer.from("[1e999]"));
});

test("interim answers are skipped", async () => {
  const answer = "HTTP/1.1 103 Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n7";
  assert.equal(await own("raw").call(Buffer.from(answer)), 7);
});

test("a call is sent when a refused connection comes to succeed", async (t) => {
  const server = http.createServer((_, response) => response.end("7")).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => [server.close(), server.closeAllConnections()]);
  const { connect } = net;
  t.after(() => (net.connect = connect));
  net.connect = (options, connected) => {
    net.connect = connect;
    return connect({ ...options, port: Number(new URL(process.env.CLOSED_URL).port) }, connected);
  };
  assert.equal(await own("echo", { url: `http://127.0.0.1:${server.address().port}` }).call(), 7);
  assert.equal(net.connect, connect);
});

test("a silent server is left at the caller's time", async () => {
  const job = await own("mute").spawn(1);
  assert.match((await thrown(skep.NotEnded, () => job.result({ timeout: 50 }))).message, /is not known/);
  const hang = own("hang");
  await hang.spawn(); // The connection is open before the timeout starts.
  await thrown(skep.Unknown, () => hang.call(1, { timeout: 50 }));
});

test("a call waits for the leader to report its timeout", async (t) => {
  const [hang, controller] = [own("hang"), new AbortController()];
  await hang.spawn(); // The connection is open before the timeout starts.
  const timers = t.mock.method(globalThis, "setTimeout");
  const call = thrown(RangeError, () => hang.call(1, { timeout: 60_000, signal: controller.signal }));
  await control("await", `${hang.name} calls`);
  controller.abort(new RangeError("enough"));
  await call;
  const delays = timers.mock.calls.map((timer) => timer.arguments[1]);
  assert.ok(delays.some((ms) => ms > 61_100), `${delays}`);
});

test("a proxy comes from the environment or an option", async () => {
  const { PROXY_URL: proxy, CLOSED_URL: url } = process.env;
  const call = (options) => own("echo", { url, patience: 0, ...options }).call(1);
  assert.equal(await call({ proxy }), 1);
  assert.deepEqual(await control("facts", "proxy"), { target: new URL(url).host, token: null });
  const { message } = await thrown(skep.Invalid, () => call({ proxy: proxy.replace("ann:", "ann:wrong") }));
  assert.ok(/407/.test(message) && !/wrong/.test(message), message);
  await thrown(skep.Invalid, () => call({ proxy: "socks5://127.0.0.1:1" }));
  assert.match((await thrown(skep.Invalid, () => call({ proxy, url: url.replace("127.0.0.1", "localhost") }))).message, /not trusted/);
  await withEnvironment({ HTTPS_PROXY: proxy }, async () => {
    await thrown(skep.Unreachable, () => call({ proxy: false }));
    for (process.env.NO_PROXY of ["", "0.0.1, 127.0.0.1:1, 10.0.0.0/8, ::1"]) assert.equal(await call(), 1);
    for (process.env.NO_PROXY of ["*", "a, 127.0.0.1", "127.0.0.0/8", new URL(url).host]) await thrown(skep.Unreachable, call);
    const named = () => call({ url: url.replace("127.0.0.1", "localhost") });
    for (process.env.NO_PROXY of ["LocalHost", ".localhost"]) await thrown(skep.Unreachable, named);
    process.env.NO_PROXY = "host";
    assert.match((await thrown(skep.Unreachable, named)).message, /not trusted.*without the proxy/);
  });
});

test("loopback is reached directly when the proxy of the environment fails", async (t) => {
  const silent = net.createServer((socket) => socket.resume()).listen(0, "127.0.0.1");
  await once(silent, "listening");
  t.after(() => silent.close());
  const [closed, refusing] = [process.env.CLOSED_URL, process.env.PROXY_URL].map((url) => new URL(url).host);
  for (const HTTPS_PROXY of [closed, refusing, `127.0.0.1:${silent.address().port}`]) {
    await withEnvironment({ HTTPS_PROXY }, async () => assert.equal(await own("echo", { patience: 0 }).call(1), 1));
  }
  await thrown(skep.Invalid, () => own("echo", { proxy: refusing }).call(1));
});

test("a CA file may have comments in any encoding", async () => {
  const ca = join(dirname(process.env.SKEP_CONTEXTS), "latin.crt");
  writeFileSync(ca, `# Société\n${readFileSync(process.env.SKEP_CA)}`, "latin1");
  assert.equal(await own("echo", { ca }).call(1), 1);
});

test("web.json is read as people save it, or its fault is named", async (t) => {
  const { SKEP_URL: url, SKEP_TOKEN: token, SKEP_CA, SKEP_CONTEXTS } = process.env;
  const folder = dirname(SKEP_CONTEXTS), path = join(folder, "web.json");
  t.after(() => rmSync(path));
  copyFileSync(SKEP_CA, join(folder, "beside.crt"));
  const text = (ca) => JSON.stringify({ url, token, ca });
  await withEnvironment({ SKEP_URL: "", SKEP_TOKEN: "", SKEP_CA: "", HOME: folder }, async () => {
    const wide = (start) => Buffer.from(start + text("~/beside.crt"), "utf16le");
    for (const data of [`\ufeff${text("beside.crt")}\r\n`, wide("\ufeff"), wide("\ufeff").swap16(), wide("")]) {
      writeFileSync(path, data);
      assert.equal(await own().call(1), 1);
    }
    for (const [data, cause] of [["", /empty/], [`{"token": "${token}",\n}`, /line 2 column 1/], [`{"token": ${token}}`, /Unexpected token/], ['{"ca": 1}', /ca is not/],
      [Buffer.from([123, 255]), /UTF-8/], [text("none.crt"), /ca: .*none\.crt: .*no such file/], [text("web.json"), /no certificate/]]) {
      writeFileSync(path, data);
      const { message } = await thrown(skep.Invalid, own);
      assert.ok(message.startsWith(path) && cause.test(message) && !message.includes("skep_a"), message);
    }
  });
});

test("a refused token is read again, also when it ends during a wait", async () => {
  const tokenFile = join(dirname(process.env.SKEP_CONTEXTS), "token");
  const holding = async (kind, rotated) => {
    await control("admit", "old");
    writeFileSync(tokenFile, "old\n");
    const f = own(kind, { tokenFile });
    if (rotated) writeFileSync(tokenFile, process.env.SKEP_TOKEN);
    return f;
  };
  const f = await holding("echo", true);
  await control("end", "old");
  assert.deepEqual(await Promise.all([f.call(1), f.call(2)]), [1, 2]);
  assert.equal(await (await (await holding("expiring", true)).spawn(1)).result(), 1);
  assert.deepEqual(await (await holding("expiring", true)).map([1], { window: 1 }).toArray(), [1]);
  await thrown(skep.Denied, async () => (await (await holding("expiring", false)).spawn(1)).result());
  await thrown(skep.Denied, async () => (await holding("expiring", false)).map([1], { window: 1 }).toArray());
});

test("a map halves a batch that a proxy refuses", async () => {
  const f = own("narrow");
  const inputs = range(60).map((n) => Buffer.alloc(n === 30 ? 70_000 : 10_000, 128 + n));
  const outputs = await f.map(inputs, { errors: "return" }).toArray();
  assert.match(outputs.splice(30, 1, inputs[30])[0].message, /too large for a proxy/);
  assert.deepEqual(outputs, inputs);
  assert.equal((await f.facts()).jobs, 59);
});

test("a map with a key or without the permission keeps its outputs, and says so when it is blocked", async () => {
  const [keyed, inputs] = [own("cramped", { patience: 0 }), range(20).map(() => Buffer.alloc(20_000))];
  assert.match((await thrown(skep.Busy, () => keyed.map(inputs, { key: "k" }).toArray())).message, /with a key keeps/);
  assert.equal((await keyed.facts()).releases, undefined);
  assert.equal((await own("cramped").map(inputs, { key: "k", release: true }).toArray()).length, 20);
  assert.match((await thrown(skep.Busy, () => own("sealed", { patience: 0 }).map(inputs).toArray())).message, /cannot release.*no permission/);
});
