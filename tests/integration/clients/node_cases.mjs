// The Node client against mock_api.py; node_test.py starts both.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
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
  await thrown(skep.Failed, () => skep.fn("echo", { output: "json" }).call(Buffer.from("{")));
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
  for (const [word, action] of [["payload", () => f.call(1n)], ["payload", () => f.call(Buffer.alloc((4 << 20) + 1))], ["timout", () => f.call(1, { timout: 1 })],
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
  await thrown(skep.Unreachable, () => own("echo", { url }).call(1));
});

test("a server that was never reached is not waited for", async () => {
  const f = own("echo", { url: process.env.CLOSED_URL, patience: "1d" });
  await thrown(skep.Unreachable, () => f.call(1));
  await thrown(skep.Unreachable, () => f.spawn(1));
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
  const outputs = await f.map([1, "fail", "late", "gone", 1n, "crash", 2], { errors: "return", progress: (now) => seen.push(now) }).toArray();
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
  const old = own("old", { patience: 0 });
  const outputs = old.map(range(20).map(() => Buffer.alloc(20_000)));
  await assert.rejects(outputs.toArray(), (error) => error instanceof skep.Busy && error.key === outputs.key);
  assert.equal((await old.facts()).releases, 1);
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
