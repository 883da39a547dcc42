// The client of Skep's HTTPS API. One file, Node 18 or later; docs/guides/clients.md is its manual, and skep.d.mts has its types.
//
//     import { fn } from "skep";
//     const f = fn("thumbnail");
//     const small = await f.call(picture, { timeout: 30_000, signal });
//     const later = await f.spawn(picture, { key: "order-7" });
//     for await (const small of f.map(pictures, { progress: true })) ...

import { randomBytes } from "node:crypto";
import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { homedir } from "node:os";
import { dirname, join } from "node:path";
import { setImmediate as turn, setTimeout as delay } from "node:timers/promises";

export const version = "0.1.0";

// The API's limits.
const PAYLOAD_BYTES_MAX = 4 << 20;
const BATCH_BYTES_MAX = 2 << 20; // of a batch before its last item: with that one it stays below the 8 MiB of a body
const BATCH_ITEMS_MAX = 256;
const KEY_BYTES_MAX = 128;
const INLINE_BYTES_MAX = 16 << 10; // a larger output takes space in the payload stores
// What an answer may have.
const BODY_BYTES_MAX = 256 << 20;
const IDLE_CONNECTIONS_MAX = 64;
const IDLE_MS = 30_000; // skep-web closes a connection after 75 s, many proxies after 60
const CONNECT_MS = 10_000;
const ANSWER_MS = 30_000; // beyond the time that a request asks the server to wait
const LONG_WAIT_MS = 20_000;
const SHORT_WAIT_MS = 50;
const MAP_WAIT_MS = 3000; // a map learns at the end of a wait that it is blocked
const BLOCKED_MS = 12_000; // long enough for released outputs to be evicted, and for agents to send theirs again
const TURN_MS = 250; // for the ends of some invocations, while others are not asked for
const TIMER_MS_MAX = 2 ** 31 - 1;

const now = () => performance.now();

// ---- Errors ----

export class SkepError extends Error {
  static code = "INTERNAL";
  constructor(message, options) {
    super(message, options);
    this.name = new.target.name;
    this.code = new.target.code;
  }
}
export class Failed extends SkepError {
  static code = "FAILED";
}
export class Crashed extends Failed {
  static code = "CRASHED";
}
export class Timeout extends SkepError {
  static code = "TIMEOUT";
}
export class NotEnded extends SkepError {
  static code = "TIMEOUT";
}
export class Gone extends SkepError {
  static code = "NOT_FOUND";
}
export class Canceled extends SkepError {
  static code = "CANCELED";
}
export class Busy extends SkepError {
  static code = "LIMIT";
}
export class Denied extends SkepError {
  static code = "DENIED";
}
export class Invalid extends SkepError {
  static code = "INVALID";
}
export class Unreachable extends SkepError {
  static code = "UNAVAILABLE";
}
export class Unknown extends SkepError {
  static code = "UNKNOWN";
}

const OF_WORK = new Map(Object.entries({ FAILED: Failed, CRASHED: Crashed, TIMEOUT: Timeout, CANCELED: Canceled }));
const OF_REQUEST = new Map([
  ...OF_WORK,
  ...Object.entries({ LIMIT: Busy, DENIED: Denied, UNAVAILABLE: Unreachable, NOT_LEADER: Unreachable, UNKNOWN: Unknown }),
  ...["INVALID", "EXISTS", "CONFLICT", "UNSUPPORTED"].map((code) => [code, Invalid]),
]);

// Of a problem, an item of a batch, or an outcome.
function errorOf(Kind, fields) {
  const error = new Kind(fields.detail || fields.message || fields.code);
  error.code = fields.code ?? Kind.code;
  if (fields.invocation) error.invocation = fields.invocation;
  if (fields.retry_after_ms) error.retryAfter = fields.retry_after_ms;
  return error;
}

function refusal(fields, NotFound = Invalid) {
  // It has run, and its output is too large.
  if (fields.code === "LIMIT" && fields.invocation) return errorOf(Failed, fields);
  return errorOf(fields.code === "NOT_FOUND" ? NotFound : (OF_REQUEST.get(fields.code) ?? SkepError), fields);
}

// Whether the same request may fare better later.
const passes = (error) => error instanceof Unreachable || error instanceof Unknown || (error instanceof Busy && error.retryAfter !== undefined);

// What to throw when an earlier try may have been done: an error that says "nothing was done" would be wrong.
const inDoubt = (error) =>
  [Unreachable, Busy, Denied].some((Kind) => error instanceof Kind) ? new Unknown(`an answer was lost, and then: ${error.message}`, { cause: error }) : error;

// Adds to an error of this module what it lacks. The reason of a signal stays as it is.
function noted(error, fields) {
  if (error instanceof SkepError) for (const [name, value] of Object.entries(fields)) error[name] ??= value;
  return error;
}

// ---- Values ----

const UNIT_MS = { ms: 1, s: 1000, min: 60_000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const AMOUNT = /(\d+(?:\.\d+)?) ?(ms|s|min|m|h|d)/g;

function milliseconds(name, value) {
  if (typeof value === "string" && value !== "" && value.replace(AMOUNT, "") === "") {
    return [...value.matchAll(AMOUNT)].reduce((sum, [, number, unit]) => sum + number * UNIT_MS[unit], 0);
  }
  if (Number.isFinite(value) && value >= 0) return value;
  throw new Invalid(`${name}: ${String(value)} is not a duration: give milliseconds, or a string such as "1h30m"`);
}

// At least 1, since 0 means "not given" to the server.
const wholeMs = (name, value) => Math.max(1, Math.round(milliseconds(name, value)));

// A misspelt option would else do nothing.
function noOthers(others) {
  const [name] = Object.keys(others);
  if (name !== undefined) throw new Invalid(`there is no option ${name}`);
}

function spawnOptions({ priority, at, delay, deadline, ttl, timeout, ...others }) {
  noOthers(others);
  const options = priority === undefined ? {} : { priority };
  for (const [name, value] of Object.entries({ delay, deadline, ttl, timeout })) {
    if (value !== undefined) options[`${name}_ms`] = wholeMs(name, value);
  }
  if (at !== undefined) options.at_ms = wholeMs("at", at instanceof Date ? at.getTime() : NaN);
  return options;
}

function keyOf(key, room = 0) {
  if (key === undefined) return randomBytes(16).toString("hex");
  if (typeof key !== "string" || key === "" || key !== key.trim() || /[\p{Cc}\p{Cs}]/u.test(key) || Buffer.byteLength(key) > KEY_BYTES_MAX - room) {
    throw new Invalid(`key: ${JSON.stringify(key)} is not 1 to ${KEY_BYTES_MAX - room} bytes of printable text without leading or trailing spaces`);
  }
  return key;
}

function encode(payload) {
  let data;
  if (payload === undefined || payload === null) data = Buffer.alloc(0);
  else if (ArrayBuffer.isView(payload)) data = Buffer.from(payload.buffer, payload.byteOffset, payload.byteLength);
  else if (payload instanceof ArrayBuffer) data = Buffer.from(payload);
  else {
    try {
      data = Buffer.from(JSON.stringify(payload));
    } catch (error) {
      throw new Invalid(`the payload is neither bytes nor JSON: ${error.message}`);
    }
  }
  if (data.length > PAYLOAD_BYTES_MAX) throw new Invalid(`the payload has ${data.length} bytes, at most ${PAYLOAD_BYTES_MAX} are allowed`);
  return data;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function decode(data, output, invocation) {
  if (output === "bytes") return data;
  try {
    const text = UTF8.decode(data);
    if (output === "text") return text;
    return text === "" ? null : JSON.parse(text);
  } catch (error) {
    if (output === "auto") return data;
    throw errorOf(Failed, { message: `the output is not valid ${output}: ${error.message}`, invocation });
  }
}

// Of an outcome that has ended; throws what it ended with.
function valueOf(outcome, output) {
  if (outcome.state !== "done") throw errorOf(outcome.state === "canceled" ? Canceled : (OF_WORK.get(outcome.code) ?? Failed), outcome);
  const data = typeof outcome.output === "string" ? Buffer.from(outcome.output) : Buffer.from(outcome.output_base64 ?? "", "base64");
  return decode(data, output, outcome.invocation);
}

function outputOf({ output = "auto", ...others }) {
  noOthers(others);
  if (!["auto", "bytes", "text", "json"].includes(output)) throw new Invalid(`output: ${output} is not one of auto, bytes, text, json`);
  return output;
}

function pathPart(what, text) {
  if (typeof text !== "string" || !/^[A-Za-z0-9][\w.-]*$/.test(text)) throw new Invalid(`${JSON.stringify(text)} is not a valid ${what}`);
  return text;
}

async function sleep(ms, signal) {
  await delay(ms, undefined, { signal }).catch(() => signal.throwIfAborted());
}

// ---- Settings ----

function webFile() {
  const { SKEP_CONTEXTS, XDG_CONFIG_HOME } = process.env;
  return join(SKEP_CONTEXTS ? dirname(SKEP_CONTEXTS) : join(XDG_CONFIG_HOME || join(homedir(), ".config"), "skep"), "web.json");
}

function savedIn(path) {
  let saved;
  try {
    saved = JSON.parse(readFileSync(path, "utf8"));
  } catch (error) {
    if (error.code === "ENOENT") return {};
    // The parser's own words would quote the file, and so the token.
    throw new Invalid(`${path}: ${error.code ?? "not JSON"}`);
  }
  if (saved?.constructor !== Object || ["url", "token", "ca"].some((name) => typeof (saved[name] ?? "") !== "string")) {
    throw new Invalid(`${path}: not an object with the strings url, token and ca`);
  }
  return saved;
}

const bare = (url = "") => url?.replace(/\/+$/, "");

// Arguments come first, then the environment, then web.json.
function settings({ url, token, ca }) {
  url ||= process.env.SKEP_URL;
  token ||= process.env.SKEP_TOKEN;
  ca ||= process.env.SKEP_CA;
  const path = webFile();
  let saved = {};
  try {
    saved = savedIn(path);
  } catch (error) {
    if (!(url && token)) throw error;
  }
  // Another address may be another cluster: it does not get the file's token, and the file's authority says nothing of it.
  if (!url || bare(url) === bare(saved.url)) [url, token, ca] = [url || saved.url, token || saved.token, ca || saved.ca];
  else if (!token && saved.token) throw new Invalid(`SKEP_TOKEN is not set, and the token in ${path} is not for ${url}`);
  if (!url || !token) {
    throw new Invalid(`${url ? "SKEP_TOKEN" : "SKEP_URL"} is not set, and ${path} does not have it: \`skep dev\` and \`skep token create --save\` write that file`);
  }
  return { url, token: token.trim(), ca: ca || undefined };
}

// ---- Requests ----

// The body as a JSON object with these keys. What else a proxy or another server says tells nothing of what was done.
function fieldsOf(answer, needed) {
  let fields;
  try {
    fields = JSON.parse(answer.body.toString());
  } catch {
    fields = null;
  }
  if (needed.every((name) => fields?.[name] !== undefined)) return fields;
  const Kind = answer.status >= 300 && answer.status < 500 ? Invalid : Unknown;
  throw new Kind(`the answer is not from Skep: status ${answer.status}, ${JSON.stringify(answer.body.toString("utf8", 0, 200))}`);
}

// The connections to one server. A request has method, path, parameters, body, key and signal; `waits`, how long the server may think; `needs`, the keys
// of its answer where that is JSON; `NotFound`; and `reads`, if it changes nothing.
class Link {
  #token;
  #idleSince = new WeakMap();
  #reached = false;

  constructor({ url, token, ca }, patience) {
    try {
      this.address = new URL(url);
    } catch {
      this.address = undefined;
    }
    if (!["https:", "http:"].includes(this.address?.protocol) || /[?#@\s]/.test(url)) {
      throw new Invalid(`url: ${JSON.stringify(url)} is not an address such as https://HOST:PORT`);
    }
    this.secure = this.address.protocol === "https:";
    if (!this.secure && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(this.address.hostname)) {
      throw new Invalid(`url: ${url} would send the token in the clear: http is allowed only for loopback`);
    }
    if (!/^[!-~]+$/.test(token)) throw new Invalid("the token has spaces or characters that are not ASCII");
    const options = { keepAlive: true, keepAliveMsecs: IDLE_MS, maxFreeSockets: IDLE_CONNECTIONS_MAX };
    try {
      if (this.secure && ca) options.ca = readFileSync(ca);
    } catch (error) {
      throw new Invalid(`ca: ${error.message}`);
    }
    this.agent = new (this.secure ? https : http).Agent(options);
    this.url = url;
    this.patience = patience;
    this.#token = token;
  }

  idle() {
    return Object.values(this.agent.freeSockets).flat();
  }

  // The end of a connection is seen only when the loop has polled, which it has not while the program was busy. Two turns have one poll between them.
  // They also let the connection of the request before become idle, whose answer may have come before Node noted that it was sent.
  async dropStale() {
    await turn();
    await turn();
    for (const socket of this.idle()) {
      if (!socket.readable || !socket.writable || now() - this.#idleSince.get(socket) > IDLE_MS) socket.destroy();
    }
  }

  exchange({ method, path, parameters = {}, body = Buffer.alloc(0), key, waits = 0, signal }) {
    // Not relative to the address: a path that begins with two slashes would name another host.
    const target = new URL(`${this.address.origin}${bare(this.address.pathname)}/api/v1${path}`);
    target.search = new URLSearchParams(parameters);
    const headers = { authorization: `Bearer ${this.#token}`, "user-agent": `skep.mjs/${version}`, "content-length": body.length };
    if (key) headers["idempotency-key"] = Buffer.from(key).toString("latin1");
    return new Promise((resolve, reject) => {
      const request = (this.secure ? https : http).request(target, { method, headers, agent: this.agent });
      let socket, timer, sent = false, settled = false;
      const settle = (how, value) => {
        settled = true;
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        how(value);
      };
      // Closing is also what cancels a call.
      const giveUp = (reason) => {
        if (settled) return;
        settle(reject, reason);
        request.destroy();
      };
      const abort = () => giveUp(signal.reason);
      const broken = (error) => {
        const why = error.message || error.code;
        if (socket?.authorizationError) giveUp(new Invalid(`${this.url}: its certificate is not trusted: ${why}; set SKEP_CA to the CA certificate file`));
        else giveUp(new (sent ? Unknown : Unreachable)(`${this.url}: ${why}`));
      };
      const within = (ms) => {
        clearTimeout(timer);
        if (!settled && ms <= TIMER_MS_MAX) timer = setTimeout(broken, ms, new Error("no answer in time"));
      };
      const connected = () => {
        sent = true;
        socket.setKeepAlive(true, IDLE_MS); // a call may be silent for hours
        within(waits + ANSWER_MS);
      };
      signal?.addEventListener("abort", abort);
      within(CONNECT_MS);
      request.on("error", broken);
      request.on("socket", (given) => {
        socket = given;
        if (request.reusedSocket) connected();
        else socket.once(this.secure ? "secureConnect" : "connect", connected);
      });
      request.on("response", (response) => {
        const chunks = [];
        let size = 0;
        if (response.headers["content-length"] === undefined && response.headers["transfer-encoding"] === undefined) {
          broken(new Error("the answer has no length, so it may be incomplete"));
        }
        response.on("error", broken);
        response.on("data", (chunk) => {
          size += chunk.length;
          if (size > BODY_BYTES_MAX) broken(new Error(`a body of over ${BODY_BYTES_MAX} bytes`));
          else chunks.push(chunk);
        });
        response.on("end", () => {
          this.#idleSince.set(socket, now());
          settle(resolve, { status: response.statusCode, headers: response.headers, body: Buffer.concat(chunks) });
        });
      });
      request.end(body);
    });
  }

  async once(request) {
    await this.dropStale();
    request.signal?.throwIfAborted();
    const answer = await this.exchange(request);
    this.#reached = true;
    if (answer.status >= 300) throw refusal(fieldsOf(answer, ["code"]), request.NotFound);
    return request.needs ? { ...answer, fields: fieldsOf(answer, request.needs) } : answer;
  }

  // For a request that is harmless twice. A server that was never reached is taken for a wrong address, and is not waited for.
  async repeat(request, until = Infinity) {
    let doubted = false, giveUp;
    for (let pause = 20; ; pause = Math.min(2 * pause, 2000)) {
      // For a result; each try waits for what is left of the time.
      if (request.method === "GET") request.parameters = { wait_ms: Math.ceil(Math.max(0, Math.min(request.waits, until - now()))) };
      try {
        return { ...(await this.once(request)), doubted };
      } catch (error) {
        if (!(error instanceof SkepError)) throw error;
        doubted ||= error instanceof Unknown;
        giveUp ??= Math.min(until, now() + this.patience);
        const left = giveUp - now();
        if (left <= 0 || !passes(error) || !(this.#reached || doubted)) {
          if (request.reads) throw error instanceof Unknown ? new Unreachable(error.message) : error;
          throw doubted ? inDoubt(error) : error;
        }
        await sleep(Math.min(left, error.retryAfter ?? pause * (0.5 + Math.random() / 2)), request.signal);
      }
    }
  }
}

// ---- The client ----

export class Client {
  #link;

  constructor({ url, token, ca, patience = 60_000, ...others } = {}) {
    noOthers(others);
    this.#link = new Link(settings({ url, token, ca }), milliseconds("patience", patience));
    this.url = this.#link.url;
  }

  fn(name, options = {}) {
    return new SkepFunction(this.#link, name, outputOf(options));
  }

  invocation(id, options = {}) {
    return new Invocation(this.#link, id, outputOf(options));
  }

  close() {
    for (const socket of this.#link.idle()) socket.destroy();
  }
}

let shared;

function sharedClient() {
  const wanted = JSON.stringify(settings({}));
  if (shared?.wanted !== wanted) shared = { wanted, client: new Client() };
  return shared.client;
}

export const fn = (name, options) => sharedClient().fn(name, options);
export const invocation = (id, options) => sharedClient().invocation(id, options);

class Invocation {
  #link;
  #output;
  existing = false;

  constructor(link, id, output) {
    this.#link = link;
    this.#output = output;
    this.id = pathPart("invocation id", id);
  }

  async #ask(request, until) {
    try {
      return (await this.#link.repeat({ ...request, NotFound: Gone }, until)).fields;
    } catch (error) {
      throw noted(error, { invocation: this.id });
    }
  }

  #outcome(waits, until, signal) {
    return this.#ask({ method: "GET", path: `/invocations/${this.id}/result`, waits, needs: ["state"], reads: true, signal }, until);
  }

  async result({ timeout, signal, ...others } = {}) {
    noOthers(others);
    const until = timeout === undefined ? Infinity : now() + milliseconds("timeout", timeout);
    for (;;) {
      const outcome = await this.#outcome(LONG_WAIT_MS, until, signal);
      if (outcome.state !== "queued") return valueOf(outcome, this.#output);
      if (now() >= until) throw errorOf(NotEnded, { message: `${this.id} has not finished yet`, invocation: this.id });
    }
  }

  async release({ signal, ...others } = {}) {
    noOthers(others);
    await this.#ask({ method: "DELETE", path: `/invocations/${this.id}/result`, signal });
  }

  async cancel({ reason, signal, ...others } = {}) {
    noOthers(others);
    try {
      await this.#ask({ method: "DELETE", path: `/invocations/${this.id}`, parameters: reason ? { reason } : {}, signal });
      return true;
    } catch (error) {
      if (!(error instanceof Invalid && error.code === "CONFLICT")) throw error;
      // It has ended, perhaps by a try of this very request whose answer was lost.
      return (await this.#outcome(0, Infinity, signal)).state === "canceled";
    }
  }
}

class SkepFunction {
  #link;
  #path;
  #output;

  constructor(link, name, output) {
    const [, space, own = name] = /^(.*)\/(.*)$/s.exec(name) ?? [];
    this.#link = link;
    this.#path = `${space === undefined ? "" : `/namespaces/${pathPart("namespace name", space)}`}/functions/${pathPart("function name", own)}`;
    this.#output = output;
    this.name = name;
  }

  async call(payload, { timeout, again = false, signal, ...others } = {}) {
    noOthers(others);
    const waits = timeout === undefined ? Infinity : wholeMs("timeout", timeout);
    const parameters = timeout === undefined ? {} : { timeout_ms: waits };
    const request = { method: "POST", path: `${this.#path}/call`, parameters, body: encode(payload), waits, signal };
    const answer = await (again ? this.#link.repeat(request, now() + waits) : this.#link.once(request));
    return decode(answer.body, this.#output, answer.headers["skep-invocation"]);
  }

  async spawn(payload, { key, signal, ...options } = {}) {
    key = keyOf(key);
    const request = { method: "POST", path: `${this.#path}/spawn`, parameters: spawnOptions(options), body: encode(payload), key, signal };
    try {
      const { fields } = await this.#link.repeat({ ...request, needs: ["invocation"] });
      return Object.assign(new Invocation(this.#link, fields.invocation, this.#output), { key, existing: Boolean(fields.existing) });
    } catch (error) {
      throw noted(error, { key });
    }
  }

  map(inputs, options = {}) {
    return new Outputs({ link: this.#link, path: this.#path, output: this.#output, name: this.name }, inputs, options);
  }
}

// ---- Maps ----

// Writes to standard error: one line that changes on a terminal, else a line now and then.
function progressLine(name) {
  const terminal = process.stderr.isTTY;
  let shownAt = now();
  return ({ ended, failed, total }) => {
    const last = ended === total;
    if (!last && now() - shownAt < (terminal ? 100 : 10_000)) return;
    shownAt = now();
    process.stderr.write(`${name}: ${ended} of ${total ?? "?"} ended, ${failed} failed${terminal && !last ? "\r" : "\n"}`);
  };
}

const unread = new Set();

function warnOfUnread() {
  for (const { name } of unread) process.emitWarning(`a map of ${name} was never read, so nothing was spawned`);
  unread.clear();
}

const NOT_YET = Symbol("not yet");

// The next input stays awaited between two takes, so that results come while it does not.
class Inputs {
  #iterator;
  #coming;

  constructor(inputs) {
    if (typeof inputs === "string" || ArrayBuffer.isView(inputs)) throw new Invalid("inputs: map takes an iterable of payloads, not a single payload");
    this.#iterator = inputs?.[Symbol.asyncIterator]?.() ?? inputs?.[Symbol.iterator]?.();
    if (!this.#iterator) throw new Invalid("inputs: not iterable");
    this.total = inputs.length ?? inputs.size ?? null;
  }

  // The iterator's result, or NOT_YET.
  async take(ms, signal) {
    if (!this.#coming) {
      const next = this.#iterator.next();
      if (typeof next.then !== "function") return next;
      const coming = (this.#coming = {});
      // One reaction for all takes: each race would leave its own on a promise that is slow.
      next.then((result) => (coming.result = result), (error) => (coming.failure = { error })).then(() => coming.wake?.());
    }
    const coming = this.#coming;
    if (!coming.result && !coming.failure && !signal?.aborted) {
      let timer;
      await new Promise((wake) => {
        coming.wake = wake;
        signal?.addEventListener("abort", wake);
        if (ms < Infinity) timer = setTimeout(wake, ms);
      });
      clearTimeout(timer);
      signal?.removeEventListener("abort", coming.wake);
    }
    signal?.throwIfAborted();
    if (coming.failure) throw coming.failure.error;
    if (coming.result) this.#coming = undefined;
    return coming.result ?? NOT_YET;
  }

  // Not awaited: it would wait behind an input that does not come. Nobody reads any more who could be told of an error.
  close() {
    Promise.resolve(this.#iterator.return?.()).catch(() => {});
  }
}

// An input is in one of three places until its result is read: unsent -> pending -> ended. Each moves only after an answer, and an id is asked for only
// once it is known.
class Outputs {
  #of;
  #inputs;
  #plan;
  #unsent = new Map(); // payloads in base64, by index
  #doubtful = new Set(); // of the unsent: a try may have been done
  #pending = new Map(); // indexes by id
  #ended = new Map(); // values and errors, by index
  #large = new Map(); // ids of the ended with a large output, by index
  #unreleased = []; // ids of large outputs that are to be released
  #releases; // also false once the server has refused to release
  #blockedSince;
  #taken = 0;
  #given = 0;
  #spawned = 0;
  #failed = 0;
  #exhausted = false;
  #batch = 1; // grows while inputs come at once: one that was taken does not wait long for the next ones
  #sendAt = 0;
  #stuckSince;
  #reported;
  #reader;

  constructor(of, inputs, { ordered = true, errors = "throw", window = 1000, key, progress = false, release = true, signal, ...options }) {
    if (!["throw", "return"].includes(errors)) throw new Invalid(`errors: ${errors} is neither throw nor return`);
    if (!Number.isInteger(window) || window < 1) throw new Invalid(`window: ${window} is not a positive integer`);
    this.key = keyOf(key, 16);
    this.#plan = { ordered, errors, window, signal, options: spawnOptions(options), report: progress === true ? progressLine(of.name) : progress };
    this.#of = of;
    this.#releases = release;
    this.#inputs = new Inputs(inputs);
    this.#reader = this.#read();
    if (!process.listeners("beforeExit").includes(warnOfUnread)) process.on("beforeExit", warnOfUnread);
    unread.add(of);
  }

  get progress() {
    return { spawned: this.#spawned, ended: this.#given + this.#ended.size, failed: this.#failed, total: this.#inputs.total };
  }

  #end(index, value) {
    if (value instanceof SkepError) {
      noted(value, { index, key: `${this.key}-${index + 1}` });
      this.#failed++;
    }
    this.#ended.set(index, value);
  }

  #room() {
    return this.#exhausted || this.#unsent.size > 0 ? 0 : this.#plan.window - (this.#taken - this.#given);
  }

  // Takes a batch of inputs. Returns whether the next one is late.
  async #gather() {
    const until = now() + SHORT_WAIT_MS;
    let size = 0;
    for (let left = Math.min(this.#batch, this.#room()); left > 0 && size <= BATCH_BYTES_MAX; left--) {
      const idle = this.#unsent.size + this.#pending.size + this.#ended.size === 0;
      const next = await this.#inputs.take(idle ? Infinity : Math.max(0, until - now()), this.#plan.signal);
      if (next === NOT_YET || this.#exhausted) return true;
      if (next.done) {
        this.#exhausted = true;
        this.#inputs.total = this.#taken;
        return false;
      }
      const index = this.#taken++;
      try {
        this.#unsent.set(index, encode(next.value).toString("base64"));
        size += this.#unsent.get(index).length;
      } catch (error) {
        this.#end(index, error);
      }
      if (now() > until) {
        this.#batch = 1;
        return false;
      }
    }
    this.#batch = Math.min(4 * this.#batch, BATCH_ITEMS_MAX);
    return false;
  }

  async #send() {
    const indexes = [...this.#unsent.keys()];
    const items = indexes.map((index) => ({ ...this.#plan.options, payload_base64: this.#unsent.get(index), key: `${this.key}-${index + 1}` }));
    const request = { method: "POST", path: `${this.#of.path}/spawns`, body: Buffer.from(JSON.stringify({ items })), needs: ["items"] };
    const { fields, doubted } = await this.#of.link.repeat({ ...request, signal: this.#plan.signal });
    if (fields.items.length !== indexes.length) throw new Unknown(`${indexes.length} spawns got ${fields.items.length} answers`);
    // A queue that is full of this map's own work empties.
    if (this.#stuckSince === undefined || this.#pending.size > 0 || fields.items.some((item) => item.code === "OK")) this.#stuckSince = now();
    for (const [at, item] of fields.items.entries()) {
      const index = indexes[at];
      if (item.code === "OK") {
        this.#pending.set(item.invocation, index);
        this.#spawned++;
      } else {
        const error = refusal(item);
        if (error instanceof Unknown || doubted) this.#doubtful.add(index);
        if (passes(error) && now() - this.#stuckSince <= this.#of.link.patience) {
          this.#sendAt = now() + (error.retryAfter ?? 200);
          continue;
        }
        this.#end(index, this.#doubtful.has(index) ? inDoubt(error) : error);
      }
      this.#unsent.delete(index);
      this.#doubtful.delete(index);
    }
    if (this.#unsent.size === 0) this.#stuckSince = undefined;
  }

  async #collect(waits) {
    const all = [...this.#pending];
    if (this.#plan.ordered) all.sort((a, b) => a[1] - b[1]);
    else if (all.length > BATCH_ITEMS_MAX) waits = Math.min(waits, TURN_MS);
    const asked = new Map(all.slice(0, BATCH_ITEMS_MAX));
    const body = Buffer.from(JSON.stringify({ ids: [...asked.keys()], wait_ms: Math.ceil(waits) }));
    const request = { method: "POST", path: "/outcomes", body, waits, needs: ["items", "errors"], reads: true, signal: this.#plan.signal };
    const { fields } = await this.#of.link.repeat(request);
    const end = (id, value) => this.#pending.delete(id) && this.#end(asked.get(id), value);
    for (const outcome of fields.items) {
      if (this.#releases && outcome.output_bytes > INLINE_BYTES_MAX) this.#large.set(asked.get(outcome.invocation), outcome.invocation);
      try {
        end(outcome.invocation, valueOf(outcome, this.#of.output));
      } catch (error) {
        end(outcome.invocation, error);
      }
    }
    for (const item of fields.errors) end(item.invocation, refusal(item, Gone));
    // To the back: the others have their turn.
    for (const [id, index] of asked) if (this.#pending.delete(id)) this.#pending.set(id, index);
    this.#noteBlocked(fields.blocked, fields.items.length + fields.errors.length > 0);
  }

  // why: the reason why outputs cannot be stored.
  #noteBlocked(why, progressed) {
    if (why) {
      // Outputs that wait for their turn to be read may fill the space that the next one needs.
      for (const id of this.#large.values()) this.#unreleased.push(id);
      this.#large.clear();
    }
    if (!why || progressed) this.#blockedSince = undefined;
    else if (this.#blockedSince === undefined) this.#blockedSince = now();
    else if (now() - this.#blockedSince >= Math.min(BLOCKED_MS, this.#of.link.patience)) throw new Busy(why);
  }

  // Lets the cluster evict what was read. The map does not depend on it, so no failure is thrown.
  async #release() {
    while (this.#unreleased.length > 0 && this.#releases) {
      const ids = this.#unreleased.slice(0, BATCH_ITEMS_MAX);
      const body = Buffer.from(JSON.stringify({ ids }));
      try {
        await this.#of.link.once({ method: "POST", path: "/releases", parameters: { lazy: "true" }, body, signal: this.#plan.signal });
      } catch (error) {
        if (!(error instanceof SkepError)) throw error;
        if ([Unreachable, Unknown, Busy].some((kind) => error instanceof kind)) return;
        this.#releases = false;
      }
      this.#unreleased.splice(0, ids.length);
    }
  }

  async #advance() {
    await this.#release();
    const late = this.#room() > 0 && (await this.#gather());
    if (this.#unsent.size > 0 && now() >= this.#sendAt) await this.#send();
    let waits = MAP_WAIT_MS;
    if (this.#unsent.size > 0) waits = Math.min(Math.max(0, this.#sendAt - now()), MAP_WAIT_MS);
    else if (this.#room() > 0) waits = late ? SHORT_WAIT_MS : 0;
    if (this.#readable() !== undefined) return;
    if (this.#pending.size > 0) await this.#collect(waits);
    else if (this.#unsent.size > 0) await sleep(waits, this.#plan.signal);
  }

  #readable() {
    const index = this.#plan.ordered ? this.#given : this.#ended.keys().next().value;
    return this.#ended.has(index) ? index : undefined;
  }

  #report() {
    const state = JSON.stringify(this.progress);
    if (this.#plan.report && state !== this.#reported) this.#plan.report(this.progress);
    this.#reported = state;
  }

  async *#read() {
    unread.delete(this.#of);
    try {
      for (;;) {
        const index = this.#readable();
        if (index !== undefined) {
          const value = this.#ended.get(index);
          this.#ended.delete(index);
          this.#given++;
          if (this.#large.has(index)) this.#unreleased.push(this.#large.get(index));
          this.#large.delete(index);
          if (value instanceof SkepError && this.#plan.errors === "throw") throw value;
          yield [index, value];
        } else if (this.#exhausted && this.#unsent.size + this.#pending.size === 0) {
          await this.#release();
          return;
        } else {
          await this.#advance();
          this.#report();
        }
      }
    } catch (error) {
      throw noted(error, { key: this.key });
    } finally {
      this.#inputs.close();
    }
  }

  numbered() {
    return this.#reader;
  }

  async *[Symbol.asyncIterator]() {
    for await (const [, value] of this.#reader) yield value;
  }

  async toArray() {
    const values = [];
    for await (const value of this) values.push(value);
    return values;
  }

  async cancel(options) {
    unread.delete(this.#of);
    this.#exhausted = true;
    this.#unsent.clear();
    this.#ended.clear();
    let count = 0;
    for (const id of this.#pending.keys()) {
      try {
        count += await new Invocation(this.#of.link, id, "auto").cancel(options);
      } catch (error) {
        if (!(error instanceof Gone)) throw error;
      }
      this.#pending.delete(id);
    }
    return count;
  }
}
