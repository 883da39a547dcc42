// The client of Skep's HTTPS API. One file, Node 18 or later; docs/guides/clients.md is its manual, and skep.d.mts has its types.
//
//     import { fn } from "skep";
//     const f = fn("thumbnail");
//     const small = await f.call(picture, { timeout: 30_000, signal });
//     const later = await f.spawn(picture, { key: "order-7" });
//     for await (const small of f.map(pictures, { progress: true })) ...
//     for await (const word of fn("chat").stream(prompt)) ...
//     const box = await fn("tools").sandbox(), { stdout } = await box.run(["ls", "/"]);

import { createHash, randomBytes, X509Certificate } from "node:crypto";
import { createWriteStream, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import http from "node:http";
import net from "node:net";
import { homedir } from "node:os";
import { dirname, join, resolve as resolvePath } from "node:path";
import { unescape } from "node:querystring";
import { pipeline } from "node:stream/promises";
import { setImmediate as turn } from "node:timers/promises";
import tls from "node:tls";
import { types } from "node:util";

export const version = "0.4.0";

// The API's limits.
const PAYLOAD_BYTES_MAX = 4 << 20; // also of a part
const LARGE_BYTES_MAX = 1 << 30;
const BATCH_BYTES_MAX = 2 << 20; // of a batch before its last item: with that one it stays below the 8 MiB of a body
const BATCH_ITEMS_MAX = 256;
const KEY_BYTES_MAX = 128;
const TRACE_HEADER_CHARS_MAX = 4096; // so that no proxy refuses the request
const INLINE_BYTES_MAX = 16 << 10; // a larger output takes space in the payload stores
// The frames of a stream.
const ITEMS_TYPE = "application/skep-items";
const KIND_OUTPUTS = { 0: "auto", 1: "json", 4: "text" }; // other kinds are bytes
const KIND_END = 5;
const KIND_MORE = 0x80; // the next frame continues the value
const EXEC_HEAD_BYTES_MAX = 1 << 20;
const EXEC_DATA_BYTES = 512 << 10; // of a file or of input, in one request; proxies allow 1 MiB by default
const EXEC_TRIES_MAX = 5; // after a crash; one more try learns why the sandbox has ended
// What an answer may have.
const BODY_BYTES_MAX = LARGE_BYTES_MAX;
// Connections of the whole process.
const CONNECTIONS_MAX = 4096;
const HANDSHAKES_MAX = 64;
const IDLE_CONNECTIONS_MAX = 64;
const IDLE_MS = 30_000; // skep-web closes a connection after 75 s, many proxies after 60
const CONNECT_MS = 10_000;
const OPTIONAL_PROXY_MS = 2000; // for a tunnel to loopback, before a direct connection is tried
const SHORT_CONNECT_MS = 2000; // for each step of a connection, if another gateway can be tried
const QUIET_MS = 4000; // After this silence, a request checks whether its gateway is still there.
const PREFERENCE_S = 3600; // Afterwards a new process tries the given URL first again.
const GATEWAYS_MAX = 64;
const MOVES_MAX = 2; // Further gateways that a request tries when one has no leader. Two addresses may be of one gateway.
const ANSWER_MS = 30_000; // beyond the time that a request asks the server to wait
const GRACE_MS = 1000; // the silence that ends a request once the caller's timeout has passed
const CALL_GRACE_MS = GRACE_MS + 1500; // the same for a call: the leader waits up to 1.5 s for the instance before it reports a timeout
const WAIT_GRACE_MS = 200; // the same for a wait for a result, where a missed answer does no harm
const RECONNECT_MS = 10_000; // for a server that restarts, where `patience` does not apply
const RESTART_MS = 30_000; // the same for a server that was reached before: it gives running calls 20 s before it restarts
const LONG_WAIT_MS = 20_000;
const EXEC_WAIT_MS = 5_000; // A sandbox's notice arrives with a response.
const NOTICE_NEAR_MS = 10_000;
const SHARED_WAIT_MS = 1000; // on a connection that other waits may need
const WRITE_BYTES_MAX = 64 << 10; // of a body at once, so that a slow upload shows progress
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

// What the client notes on an error for its own use: the HTTP status, that no connection was made, that the caller's timeout passed without an answer,
// and that the gateway has no leader.
const [STATUS, UNSENT, EXPIRED, LEADERLESS] = [Symbol("status"), Symbol("unsent"), Symbol("expired"), Symbol("leaderless")];
const marked = (error, mark, value = true) => Object.defineProperty(error, mark, { value, configurable: true });

// Of a problem, an item of a batch, or an outcome.
function errorOf(Kind, fields) {
  const error = new Kind(fields.detail || fields.message || fields.code);
  error.code = fields.code ?? Kind.code;
  if (fields.invocation) error.invocation = fields.invocation;
  if (fields.retry_after_ms) error.retryAfter = fields.retry_after_ms;
  if (error instanceof Failed && fields.output_base64) error.output = Buffer.from(fields.output_base64, "base64");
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
  if (at !== undefined && !(types.isDate(at) && at.getTime() >= 0)) throw new Invalid(`at: ${String(at)} is not a valid Date`);
  if (at !== undefined) options.at_ms = wholeMs("at", at.getTime());
  return options;
}

// Empty unless the program has set up OpenTelemetry and has a span. All copies of its API share these two symbols.
function currentSpan() {
  const span = globalThis[Symbol.for("opentelemetry.js.api.1")]?.context?.active().getValue(Symbol.for("OpenTelemetry Context Key SPAN"))?.spanContext();
  if (!span) return {};
  const flags = (span.traceFlags & 0xff).toString(16).padStart(2, "0");
  return { traceparent: `00-${span.traceId}-${span.spanId}-${flags}`, tracestate: span.traceState?.serialize() };
}

// The server validates the values. A value that no header can hold is left out, since a trace context never fails a request.
function traceHeaders(trace) {
  const carrier = typeof trace === "string" ? { traceparent: trace } : trace ?? currentSpan();
  if (typeof carrier !== "object") throw new Invalid(`trace: ${String(trace)} is neither a traceparent nor an object of headers`);
  const headers = {};
  for (const name of ["traceparent", "tracestate"]) {
    const given = typeof carrier.get === "function" ? carrier.get(name) : carrier[Object.keys(carrier).find((key) => key.toLowerCase() === name) ?? name];
    const value = String(given ?? "").trim();
    if (value.length > TRACE_HEADER_CHARS_MAX || !/^[\t -~]+$/.test(value)) break;
    headers[name] = value;
  }
  return headers;
}

function keyOf(key, room = 0) {
  if (key === undefined) return randomBytes(16).toString("hex");
  if (typeof key !== "string" || key === "" || key !== key.trim() || /[\p{Cc}\p{Cs}]/u.test(key) || Buffer.byteLength(key) > KEY_BYTES_MAX - room) {
    throw new Invalid(`key: ${JSON.stringify(key)} is not 1 to ${KEY_BYTES_MAX - room} bytes of printable text without leading or trailing spaces`);
  }
  return key;
}

// JSON.stringify and JSON.parse know no integers beyond 2^53, so these pass through them as strings with this prefix.
const NUMBER_MARK = randomBytes(16).toString("hex");
const MARKED_NUMBER = new RegExp(`"${NUMBER_MARK}(-?\\d+)"`, "g");

const isPromise = (value) => typeof value?.then === "function";
const isBlob = (value) => typeof value?.arrayBuffer === "function" && typeof value.size === "number";
const isBytes = (value) => ArrayBuffer.isView(value) || types.isAnyArrayBuffer(value);

const isPlain = (value) => Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null; // of any realm
const isMethod = (holder, key, value) => typeof value === "function" && (!isPlain(holder) || String(value).replace(/^async /, "").startsWith(`${key}(`));

// Whether its classes have methods or getters, which may give access to content that is not in its properties.
function inheritsMembers(value) {
  const parent = Object.getPrototypeOf(value);
  return !isPlain(value) && (Reflect.ownKeys(parent).some((key) => key !== "constructor") || inheritsMembers(parent));
}

// Why JSON.stringify would lose or change this value, whose toJSON has been applied.
function jsonFault(value) {
  if (typeof value === "number" && !Number.isFinite(value)) return `${value}, which JSON cannot hold`;
  if (["function", "symbol"].includes(typeof value)) return `a ${typeof value}, which JSON cannot hold`;
  if (typeof value !== "object" || value === null || Array.isArray(value)) return undefined;
  if (isPromise(value)) return "a promise: await it first";
  if (isPlain(value)) return undefined;
  if (types.isMap(value)) return "a Map: convert it with Object.fromEntries";
  if (types.isSet(value)) return "a Set: convert it to an array";
  if (isBytes(value) || isBlob(value)) return "binary data: pass it as the whole payload, or convert it to base64 or an array";
  if (typeof value.pipe === "function" || value[Symbol.asyncIterator]) return "a stream: read it first, for example with buffer() of node:stream/consumers";
  if (value instanceof Error || types.isNativeError(value) || (Object.keys(value).length === 0 && inheritsMembers(value))) {
    return `an instance of ${value.constructor?.name || "a class"}, whose content JSON would lose: convert it, or give it a toJSON method`;
  }
  return undefined;
}

function toJson(payload) {
  const places = new Map(); // the holder and key of each object
  const pathOf = (holder, key) => {
    if (!places.has(holder)) return "payload";
    const step = Array.isArray(holder) ? `[${key}]` : /^[A-Za-z_$][\w$]*$/.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
    return pathOf(...places.get(holder)) + step;
  };
  function check(key, given) {
    const value = typeof given === "object" && types.isBoxedPrimitive(given) ? given.valueOf() : given;
    if (typeof value === "bigint") return `${NUMBER_MARK}${value}`;
    if (!Array.isArray(this) && places.has(this) && isMethod(this, key, value)) return undefined;
    const fault = value === null && types.isDate(this[key]) ? "an invalid Date" : jsonFault(value);
    if (fault) throw new Invalid(`${pathOf(this, key)} is ${fault}`);
    if (typeof value === "object" && value !== null && !places.has(value)) places.set(value, [this, key]);
    return value;
  }
  try {
    return JSON.stringify(payload, check).replace(MARKED_NUMBER, "$1");
  } catch (error) {
    throw error instanceof Invalid ? error : new Invalid(`the payload is neither bytes nor JSON: ${error?.message}`, { cause: error });
  }
}

function checkSize(bytes) {
  if (bytes > LARGE_BYTES_MAX) throw tooLarge();
}

// A Buffer, or for a promise or a Blob a promise of it. Bytes are copied: the caller may reuse them while the request is queued.
function encode(payload) {
  if (payload === undefined || payload === null) return Buffer.alloc(0);
  if (isBlob(payload)) checkSize(payload.size);
  if (isPromise(payload) || isBlob(payload)) {
    return Promise.resolve(isBlob(payload) ? payload.arrayBuffer() : payload).then(encode, (cause) => {
      throw new Invalid(`the payload could not be read: ${cause?.message ?? cause}`, { cause });
    });
  }
  if (isBytes(payload)) {
    checkSize(payload.byteLength);
    return Buffer.from(ArrayBuffer.isView(payload) ? new Uint8Array(payload.buffer, payload.byteOffset, payload.byteLength) : new Uint8Array(payload));
  }
  const data = Buffer.from(toJson(payload));
  checkSize(data.length);
  return data;
}

// An integer becomes a BigInt unless a number both holds and prints it exactly.
function fromJson(text) {
  const value = JSON.parse(text);
  if (!/\d{16}|\d[eE]\+?\d{3}/.test(text)) return value;
  let quoted = false, large = false;
  const exact = text.replace(/\\.|"|-?\d[\d.eE+-]*/g, (token) => {
    if (token === '"') quoted = !quoted;
    const number = Number(token);
    if (quoted || token === '"' || Math.abs(number) <= Number.MAX_SAFE_INTEGER) return token;
    if (/[.eE]/.test(token)) {
      if (Number.isFinite(number)) return token;
      throw new RangeError(`${token.slice(0, 40)} is not a finite number`);
    }
    if (String(number) === token && BigInt(number) === BigInt(token)) return token;
    large = true;
    return `"${NUMBER_MARK}${token}"`;
  });
  const revive = (_, member) => (typeof member === "string" && member.startsWith(NUMBER_MARK) ? BigInt(member.slice(NUMBER_MARK.length)) : member);
  return large ? JSON.parse(exact, revive) : value;
}

const UTF8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

function decode(data, output, invocation) {
  if (output === "bytes") return data;
  try {
    const text = UTF8.decode(data);
    if (output === "text") return text;
    return text === "" ? null : fromJson(text);
  } catch (error) {
    if (output === "auto") return data;
    throw errorOf(Failed, { message: `the output is not valid ${output}: ${error.message}`, invocation });
  }
}

// Of an outcome that has ended; throws what it ended with.
function valueOf(outcome, output) {
  if (outcome.state !== "done") throw errorOf(outcome.state === "canceled" ? Canceled : (OF_WORK.get(outcome.code) ?? Failed), outcome);
  if (outcome.output_parts) return new InParts(outcome);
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

// ---- Waiting ----

// One listener serves all the requests that share a signal: Node warns of more than ten, and scans them on each change.
const abortActions = new WeakMap();

// Returns a function that removes the action.
function onAbort(signal, action) {
  if (!signal) return () => {};
  if (!abortActions.has(signal)) {
    abortActions.set(signal, new Set());
    signal.addEventListener("abort", () => abortActions.get(signal).forEach((each) => each()), { once: true });
  }
  abortActions.get(signal).add(action);
  return () => abortActions.get(signal).delete(action);
}

const NOT_YET = Symbol("not yet");

// What `start` passes to its argument, or NOT_YET after the time.
async function within(ms, signal, start) {
  signal?.throwIfAborted();
  let timer, forget;
  try {
    return await new Promise((resolve, reject) => {
      forget = onAbort(signal, () => reject(signal.reason));
      if (ms <= TIMER_MS_MAX) timer = setTimeout(resolve, Math.max(0, Math.ceil(ms)), NOT_YET);
      start(resolve, reject);
    });
  } finally {
    clearTimeout(timer);
    forget();
  }
}

const sleep = (ms, signal) => within(ms, signal, () => {});

// The payload's bytes, within the caller's time.
async function bodyOf(payload, until, signal) {
  signal?.throwIfAborted();
  const data = encode(payload);
  const body = isPromise(data) ? await within(until - now(), signal, (resolve, reject) => data.then(resolve, reject)) : data;
  if (body === NOT_YET) throw new Timeout("the timeout passed while the payload was awaited; nothing was sent");
  return body;
}

// ---- Settings ----

function webFile() {
  const { SKEP_CONTEXTS, XDG_CONFIG_HOME } = process.env;
  return join(SKEP_CONTEXTS ? dirname(SKEP_CONTEXTS) : join(XDG_CONFIG_HOME || join(homedir(), ".config"), "skep"), "web.json");
}

const expandHome = (path) => (typeof path === "string" ? path.replace(/^~(?=$|[/\\])/, homedir) : path);

// Accepts what editors and PowerShell write: UTF-8 or UTF-16, with or without a byte order mark.
function readText(path, { name = path, fatal = true } = {}) {
  let data;
  try {
    data = readFileSync(path);
  } catch (cause) {
    throw new Invalid(`${name}: ${cause.message.split(",")[0]}`, { cause });
  }
  const [little, big] = [(data[0] === 0xff && data[1] === 0xfe) || data[1] === 0, (data[0] === 0xfe && data[1] === 0xff) || data[0] === 0];
  try {
    return new TextDecoder(little || big ? "utf-16le" : "utf-8", { fatal }).decode(big ? data.swap16() : data);
  } catch {
    throw new Invalid(`${name}: the file is neither UTF-8 nor UTF-16`);
  }
}

// The parser's message without its quotation from the file, which may show the token.
function syntaxFault(text, { message }) {
  if (text.trim() === "") return "the file is empty";
  const reason = message.replace(/(, \.*".*| in JSON.*| at position.*)/s, "").replace(/^".*/s, "Unexpected token");
  const lines = text.slice(0, /at position (\d+)/.exec(message)?.[1]).split("\n");
  return /at position/.test(message) ? `${reason}: line ${lines.length} column ${lines.at(-1).length + 1}` : reason;
}

function savedIn(path) {
  let text, saved;
  try {
    text = readText(path);
    saved = JSON.parse(text);
  } catch (error) {
    if (error.cause?.code === "ENOENT") return {};
    throw error instanceof Invalid ? error : new Invalid(`${path}: not valid JSON: ${syntaxFault(text, error)}`);
  }
  if (saved?.constructor !== Object) throw new Invalid(`${path}: not an object with the strings url, token and ca`);
  const wrong = ["url", "token", "ca"].find((name) => typeof (saved[name] ?? "") !== "string");
  if (wrong) throw new Invalid(`${path}: ${wrong} is not a string`);
  return { url: saved.url?.trim(), token: saved.token?.trim(), ca: saved.ca?.trim() };
}

// A relative path starts at web.json's directory, or else at the working directory.
function savedCa(path, ca) {
  const beside = resolvePath(dirname(path), expandHome(ca));
  return existsSync(ca) && !existsSync(beside) ? ca : beside;
}

function tokenIn(path) {
  const token = path && readText(expandHome(path)).trim();
  if (path && !token) throw new Invalid(`${path}: the token file is empty`);
  return token;
}

const bare = (url = "") => url?.replace(/\/+$/, "");
const unbracketed = (host) => host.replace(/^\[(.*)\]$/, "$1");

// Arguments come first, then the environment, then web.json, then the socket of a `server` function, which needs no token.
function settings({ url, token, tokenFile, ca, proxy }) {
  url ||= process.env.SKEP_URL;
  token ||= tokenIn(tokenFile) || process.env.SKEP_TOKEN || tokenIn(process.env.SKEP_TOKEN_FILE);
  ca ||= process.env.SKEP_CA;
  const path = webFile();
  let saved = {}, caSource = "ca";
  try {
    saved = savedIn(path);
  } catch (error) {
    if (!(url && token)) throw error;
  }
  // Another address may be another cluster: it does not get the file's token, and the file's authority says nothing of it.
  if (!url || bare(url) === bare(saved.url)) {
    [url, token] = [url || saved.url, token || saved.token];
    if (!ca && saved.ca) [ca, caSource] = [savedCa(path, saved.ca), `${path}: ca`];
  } else if (!token && saved.token) throw new Invalid(`SKEP_TOKEN is not set, and the token in ${path} is not for ${url}`);
  const local = process.env.SKEP_API_SOCKET;
  if (!url && local && existsSync(local)) return { url: `unix:${local}`, local };
  if (!url || !token) {
    throw new Invalid(`${url ? "SKEP_TOKEN" : "SKEP_URL"} is not set, and ${path} does not have it: \`skep dev\` and \`skep token create --save\` write that file`);
  }
  if (!/^[!-~]+$/.test(token.trim())) throw new Invalid("the token has spaces or characters that are not ASCII");
  return { url, token: token.trim(), ca: expandHome(ca || undefined), caSource, proxy: (proxy ?? environmentProxy(url)) || undefined };
}

function parseUrl(text) {
  try {
    return new URL(text);
  } catch {
    return undefined;
  }
}

const isLoopback = (hostname) => /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);

function addressOf(url) {
  const parts = parseUrl(url);
  if (!["https:", "http:"].includes(parts?.protocol) || /[?#@\s]/.test(url)) {
    throw new Invalid(`url: ${JSON.stringify(url)} is not an address such as https://HOST:PORT`);
  }
  const secure = parts.protocol === "https:";
  const loopback = isLoopback(parts.hostname);
  if (!secure && !loopback) {
    throw new Invalid(`url: ${url} would send the token in the clear: http is allowed only for loopback`);
  }
  return { parts, secure, loopback, host: unbracketed(parts.hostname), port: Number(parts.port || (secure ? 443 : 80)) };
}

// Whether an entry of NO_PROXY covers the server: *, a domain, an IP address or a CIDR range, with an optional port.
function bypasses(entry, host, port) {
  const [, name, only] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (only !== undefined) return Number(only) === port && bypasses(name, host, port);
  if (entry === "*") return true;
  if (!net.isIP(host)) return `.${host.replace(/\.+$/, "")}`.endsWith(`.${entry.replace(/^[*.]+|\.+$/g, "")}`);
  const family = net.isIP(host), longest = family === 4 ? 32 : 128;
  const [, base, bits = longest] = /^(.*?)(?:\/(\d+))?$/.exec(unbracketed(entry));
  if (net.isIP(base) !== family || bits > longest) return false;
  const range = new net.BlockList();
  range.addSubnet(base, Number(bits), `ipv${family}`);
  return range.check(host, `ipv${family}`);
}

function bypassesProxy(host, port) {
  const entries = (process.env.no_proxy || process.env.NO_PROXY || "").toLowerCase().match(/[^,\s]+/g) ?? [];
  return entries.some((entry) => bypasses(entry, host, port));
}

let warnedOfProxy = false;

function environmentProxy(url) {
  const { secure, host, port } = addressOf(url);
  const proxy = (process.env.https_proxy || process.env.HTTPS_PROXY || "").trim();
  if (!proxy || !secure || bypassesProxy(host, port)) return undefined;
  if (parseProxy(proxy)) return proxy;
  if (!warnedOfProxy) process.emitWarning("HTTPS_PROXY is not an address such as http://HOST:PORT, so skep connects directly");
  warnedOfProxy = true;
  return undefined;
}

// Its name has no password.
function parseProxy(url) {
  const parts = typeof url === "string" ? parseUrl(url.includes("://") ? url : `http://${url}`) : undefined;
  if (parts?.protocol !== "http:" || `${parts.pathname}${parts.search}${parts.hash}`.includes("@")) return undefined;
  const credentials = Buffer.from(unescape(`${parts.username}:${parts.password}`)).toString("base64");
  const headers = parts.username || parts.password ? { "proxy-authorization": `Basic ${credentials}` } : {};
  return { name: parts.host, host: unbracketed(parts.hostname), port: Number(parts.port || 80), headers };
}

function trustOf({ ca, caSource }) {
  const text = ca && readText(ca, { name: `${caSource}: ${ca}`, fatal: false }); // Comments may have any encoding.
  if (ca && !/-----BEGIN [\w ]*CERTIFICATE-----/.test(text)) throw new Invalid(`${caSource}: ${ca}: the file has no certificate in PEM form`);
  return { secureContext: tls.createSecureContext({ ca: text }), hasClusterCa: Boolean(ca) && hasOnlyClusterCas(text) };
}

function hasOnlyClusterCas(text) {
  const isOfCluster = (pem) => new X509Certificate(pem).subject.split("\n").includes("CN=Skep cluster CA");
  try {
    return text.match(/-----BEGIN [\w ]*CERTIFICATE-----[^-]*-----END [\w ]*CERTIFICATE-----/g).every(isOfCluster);
  } catch {
    return false;
  }
}

// ---- Gateways ----

// `hostname` is as in a URL. Its certificate must cover `name`, and `authority` is for the header Host.
class Gateway {
  answeredAt = -Infinity;
  checkedAt = -Infinity; // the same, or when the last check of it began
  lostAt = Infinity; // since when it has been silent while another gateway answers

  constructor(hostname, port, { url, name, authority, proxy }) {
    Object.assign(this, { host: unbracketed(hostname), port, address: `${hostname}:${port}`, loopback: isLoopback(hostname), url, name, authority, proxy });
  }

  noteAnswer() {
    this.answeredAt = this.checkedAt = now();
    this.lostAt = Infinity;
  }
}

// The gateways in the order in which they are tried: the given one alone, until `follow` is called. Each response names them in the header Skep-Gateways.
// A file for each URL keeps them for later processes. The Python client and `skep` share these files.
class Gateways {
  #url;
  #rules;
  #header; // the last one
  #preferred; // as in the file
  #preferredUntil = 0; // Unix time in seconds
  #shortMs = SHORT_CONNECT_MS;

  constructor(given) {
    this.given = this.#preferred = given;
    this.order = [given];
  }

  // rules.hasClusterCa: without it, each gateway must have a certificate for the given name. rules.hasEnvironmentProxy: NO_PROXY applies.
  follow(rules) {
    [this.#url, this.#rules] = [bare(this.given.url), rules];
    const saved = this.load(), preferred = this.order.find(({ address }) => address === saved.preferred);
    if (!preferred || !Number.isInteger(saved.preferred_until) || saved.preferred_until < Date.now() / 1000) return;
    [this.#preferred, this.#preferredUntil] = [preferred, saved.preferred_until];
    this.order = [preferred, ...this.#without(preferred)];
  }

  get hasSeveral() {
    return this.order.length > 1;
  }

  get connectMs() {
    return this.hasSeveral ? this.#shortMs : CONNECT_MS;
  }

  // Whether a known gateway has the URL. Only the cluster's CA can prove that it is ours.
  isOfCluster(url) {
    return Boolean(this.#rules?.hasClusterCa) && this.order.some(({ address }) => [bare(url), `${bare(url)}:443`].includes(`https://${address}`));
  }

  learn(header) {
    if (!this.#url || !header || header === this.#header) return;
    this.#header = header;
    const words = header.split(" "), before = this.order;
    this.#take(words, words.includes("partial"));
    if (this.order.length !== before.length || this.order.some((each, at) => each !== before[at])) this.#save();
  }

  // ms: how long the connection took.
  noteSuccess(gateway, ms) {
    gateway.noteAnswer();
    this.#shortMs = Math.min(CONNECT_MS, Math.max(SHORT_CONNECT_MS, 2 * ms));
    this.order = [gateway, ...this.#without(gateway)];
    this.#prefer(gateway);
  }

  // Only this gateway may be cut off from the leader, so later processes avoid it too.
  noteNoLeader(gateway) {
    this.noteFailure(gateway);
    this.#prefer(this.order[0]);
  }

  #prefer(gateway) {
    if (gateway === this.#preferred) return;
    [this.#preferred, this.#preferredUntil] = [gateway, Math.floor(Date.now() / 1000) + PREFERENCE_S];
    this.#save();
  }

  noteFailure(gateway) {
    if (this.order.includes(gateway)) this.order = [...this.#without(gateway), gateway];
  }

  // No gateway has answered in time, which may be the fault of the client's network.
  noteSlowness() {
    this.#shortMs = Math.min(CONNECT_MS, 2 * this.#shortMs);
  }

  // Adds the file's gateways, and returns its fields. A damaged file counts as empty.
  load() {
    let saved;
    try {
      saved = this.#url && JSON.parse(readFileSync(this.#path(), "utf8"));
    } catch {
      return {};
    }
    if (typeof saved?.gateways !== "string" || saved.url !== this.#url) return {};
    this.#take(saved.gateways.split(" "), true);
    return saved;
  }

  #without(gateway) {
    return this.order.filter((each) => each !== gateway);
  }

  #gatewayAt(address) {
    const [, hostname, digits] = /^([a-z0-9._-]{1,253}|\[[0-9a-f:.]{2,45}\]):([1-9]\d{0,4})$/.exec(address) ?? [];
    const { given } = this, port = Number(digits);
    if (!hostname || port > 65535) return undefined;
    if (isLoopback(hostname) && !given.loopback) return undefined; // It is the loopback of another machine.
    const host = unbracketed(hostname), proxy = this.#rules.hasEnvironmentProxy && bypassesProxy(host, port) ? undefined : given.proxy;
    const { name, authority } = this.#rules.hasClusterCa ? { name: host, authority: address } : given;
    return new Gateway(hostname, port, { url: `https://${address}`, name, authority, proxy });
  }

  // Known gateways keep their order. The given gateway always stays.
  #take(addresses, keepsOthers) {
    const known = new Map(this.order.map((each) => [each.address, each]));
    const listed = [...new Set(addresses)].map((address) => known.get(address) ?? this.#gatewayAt(address)).filter(Boolean);
    if (listed.length === 0) return;
    const wanted = [...new Set([this.given, ...listed, ...(keepsOthers ? this.order : [])])].slice(0, GATEWAYS_MAX);
    this.order = [...new Set([...this.order, ...listed])].filter((each) => wanted.includes(each));
  }

  #path() {
    return join(dirname(webFile()), "gateways", `${createHash("sha256").update(this.#url).digest("hex").slice(0, 16)}.json`);
  }

  // The list only lasts as long as the process if the directory is read-only.
  #save() {
    const gateways = this.#without(this.given).map(({ address }) => address).join(" ");
    const text = `${JSON.stringify({ url: this.#url, gateways, preferred: this.#preferred.address, preferred_until: this.#preferredUntil })}\n`;
    let temporary;
    try {
      const path = this.#path();
      mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
      temporary = `${path}.${randomBytes(8).toString("hex")}.tmp`;
      writeFileSync(temporary, text, { flag: "wx" });
      renameSync(temporary, path);
    } catch {
      if (temporary && existsSync(temporary)) rmSync(temporary, { force: true });
    }
  }
}

// ---- HTTP/1.1 ----

// Calls `fail` once the server has been silent for `limit` beyond the time when its answer is due, but for only `grace` beyond the caller's time, `until`.
// Each sign of life restarts it, so a slow transfer is not cut off.
class Watchdog {
  #timer;
  #stopped = false;

  constructor(limit, { until, grace }, fail) {
    Object.assign(this, { limit, until, grace, fail });
    this.restart();
  }

  restart(dueInMs = 0) {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    const ms = dueInMs + Math.min(this.limit, Math.max(0, this.until - now() - dueInMs) + this.grace);
    if (this.#stopped || !(ms <= TIMER_MS_MAX)) return;
    // Timers run before the loop polls, and the answer may have come while the program was busy.
    const timer = (this.#timer = setTimeout(() => setImmediate(() => this.#timer === timer && this.#bark()), ms));
  }

  #bark() {
    this.fail(marked(Object.assign(new Error("no answer in time"), { code: "ETIMEDOUT" }), EXPIRED, now() >= this.until));
  }

  stop() {
    this.#stopped = true;
    this.restart();
  }
}

// A socket with an agent of its own, through which node:http keeps it open between requests.
class Connection {
  idleSince; // undefined: it cannot be used again
  #socket;
  #agent = new http.Agent({ keepAlive: true, keepAliveMsecs: IDLE_MS, maxSockets: 1 });

  constructor(link) {
    this.link = link;
    this.#agent.createConnection = () => this.#socket;
  }

  close() {
    this.idleSince = undefined;
    this.#socket?.destroy();
  }

  // The end of a connection is seen only when the loop has polled, which it has not while the program was busy. Two turns have one poll between them.
  // They also let the socket become free, whose answer may have come before Node noted that the request was sent.
  async usable() {
    await turn();
    await turn();
    return this.#socket.readable && this.#socket.writable && Object.keys(this.#agent.freeSockets).length > 0 && now() - this.idleSince <= IDLE_MS;
  }

  // Runs `start(resolve, reject, watchdog)`. Any failure closes the connection, which is also what cancels a call.
  async #step(limit, request, start) {
    let watchdog;
    try {
      return await within(Infinity, request.signal, (resolve, reject) => start(resolve, reject, (watchdog = new Watchdog(limit, request, reject))));
    } catch (error) {
      this.close();
      throw error;
    } finally {
      watchdog?.stop();
    }
  }

  // Bytes in both directions.
  get moved() {
    return this.#socket.bytesRead + this.#socket.bytesWritten;
  }

  // Fails the request that is under way.
  fail(error) {
    this.#socket.destroy(error);
  }

  async open(request, gateway, proxy, limit = this.link.gateways.connectMs) {
    const { gateways, secureContext, local } = this.link;
    const { host, port } = proxy ?? gateway, { url, name } = gateway;
    this.gateway = gateway;
    await this.#step(limit, request, (resolve, reject) => {
      this.#socket = net.connect(local ? { path: local } : { host, port, noDelay: true }, resolve).on("error", reject);
    });
    this.#socket.setKeepAlive(true, IDLE_MS); // a call may be silent for hours
    if (proxy) await this.#tunnel(request, proxy, limit, gateway.address);
    if (!secureContext) return;
    await this.#step(gateways.connectMs, request, (resolve, reject) => {
      const options = { socket: this.#socket, secureContext, host: name, servername: net.isIP(name) ? "" : name };
      const socket = (this.#socket = tls.connect(options, resolve));
      socket.on("error", (error) => {
        const untrusted = `${url}: its certificate is not trusted: ${error.message}; set SKEP_CA to the CA certificate file`;
        reject(socket.authorizationError ? new Invalid(untrusted) : error);
      });
    });
  }

  #tunnel(request, proxy, limit, authority) {
    return this.#step(limit, request, (resolve, reject) => {
      const headers = { host: authority, connection: "keep-alive", ...proxy.headers };
      const asked = http.request({ method: "CONNECT", path: authority, headers, createConnection: () => this.#socket });
      asked.on("error", reject).on("connect", ({ statusCode: status }, _, unread) => {
        const hint = status === 407 ? "check the user and password in its URL" : "to connect directly, add the host to NO_PROXY";
        if (status >= 300 && status < 500 && status !== 408 && status !== 429) {
          reject(new Invalid(`the proxy ${proxy.name} refuses to connect to ${authority} (status ${status}); ${hint}`));
        } else if (status >= 300 || unread.length > 0) reject(new Error(`no tunnel (status ${status})`));
        else resolve();
      });
      asked.end();
    });
  }

  // Returns the socket, on which skep-web now takes visits to sandboxes.
  upgrade(request) {
    const { url, address: { parts } } = this.link, headers = { host: this.gateway.authority, connection: "upgrade", upgrade: "websocket" };
    return this.#step(ANSWER_MS, request, (resolve, reject) => {
      const asked = http.request({ path: `${bare(parts.pathname)}/api/v1/forward`, headers, createConnection: () => this.#socket });
      asked.on("response", () => reject(new Invalid(`${url} forwards no port; a proxy in front of it must pass WebSockets`)));
      asked.on("error", reject).on("upgrade", (_, socket) => resolve(socket)).end();
    });
  }

  exchange(request, path, headers) {
    const { method, body = Buffer.alloc(0), waits = 0 } = request;
    this.idleSince = undefined;
    return this.#step(ANSWER_MS, request, (resolve, reject, watchdog) => {
      const asked = http.request({ method, path, headers: { ...headers, "content-length": body.length }, agent: this.#agent }).on("error", reject);
      let answered = false;
      const write = (from) => {
        const to = from + WRITE_BYTES_MAX;
        watchdog.restart(body.length > PAYLOAD_BYTES_MAX ? waits : 0); // A function reads a large input when it likes.
        if (to >= body.length) asked.end(body.subarray(from), () => answered || watchdog.restart(waits));
        else asked.write(body.subarray(from, to), (error) => error || answered || write(to));
      };
      asked.on("response", (response) => {
        const chunks = [];
        let size = 0;
        answered = true;
        watchdog.restart();
        if (request.stream && response.statusCode === 200 && response.headers["content-type"]?.startsWith(ITEMS_TYPE)) {
          // Its reader gets the errors.
          response.on("error", () => {}).on("end", () => asked.writableEnded && (this.idleSince = now()));
          resolve({ status: 200, headers: response.headers, response });
          return;
        }
        if (response.headers["content-length"] === undefined && response.headers["transfer-encoding"] === undefined) {
          reject(new Error("the answer has no length, so it may be incomplete"));
        }
        response.on("error", reject).on("data", (chunk) => {
          watchdog.restart();
          size += chunk.length;
          if (size > BODY_BYTES_MAX) reject(new Error(`a body of over ${BODY_BYTES_MAX} bytes`));
          else chunks.push(chunk);
        });
        response.on("end", () => {
          if (asked.writableEnded) this.idleSince = now();
          resolve({ status: response.statusCode, headers: response.headers, body: Buffer.concat(chunks) });
        });
      });
      write(0);
    });
  }
}

// ---- The connection pool ----

// Each kind of request has a lane with its own queue, so that slow kinds cannot hold up the others. These are the most connections of a lane.
// A "wait" for outcomes moves to the lane "long" if that has room; otherwise it lasts only SHARED_WAIT_MS.
const LANES = { cancel: 16, poll: 32, spawn: 64, wait: 16, call: CONNECTIONS_MAX };
const LONG_WAITS_MAX = 64;
const LANE_RESERVE = 4; // connections that a lane gets however busy the others are

// What the limit on open files allows, less some descriptors for the rest of the program.
function connectionsMax() {
  try {
    const files = Number(/^Max open files +(\d+)/m.exec(readFileSync("/proc/self/limits", "latin1"))[1]);
    return Math.min(CONNECTIONS_MAX, files - Math.max(32, Math.floor(files / 16)));
  } catch {
    return CONNECTIONS_MAX; // The pool shrinks if descriptors run out.
  }
}

const lacksDescriptors = (error) => [error, ...(error.errors ?? [])].some(({ code }) => code === "EMFILE" || code === "ENFILE");

// Bounds the connections of all clients, since they share the process's descriptors. A ticket is a request's place in it:
//
//     queued -> admitted -> left
//     queued <-> riding -> left     an admitted wait asks for this ticket's outcome along with its own
//
// A ticket has `link`, `lane`, `queuedAt`, `wake`, and `awaited`: the id of an invocation, if the ticket may ride or take riders.
class Pool {
  #most = connectionsMax();
  #limit;
  #queues = new Map(Object.keys(LANES).map((lane) => [lane, new Set()]));
  #held = Object.fromEntries([...Object.keys(LANES), "long"].map((lane) => [lane, 0]));
  #admitted = 0;
  #connecting = 0;
  #idle = new Set(); // oldest first

  enter(ticket) {
    if (this.#admitted === 0) this.#limit = this.#most;
    this.#enqueue(ticket);
    this.#dispatch();
  }

  connected(ticket) {
    if (ticket.connecting) this.#connecting--;
    ticket.connecting = false;
    this.#dispatch();
  }

  // For a ticket in any state. Its riders get their outcomes, or queue again.
  leave(ticket, outcomes) {
    if (ticket.state === "queued") this.#queues.get(ticket.lane).delete(ticket);
    if (ticket.state === "admitted") this.#count(ticket, -1);
    ticket.state = "left";
    for (const rider of ticket.riders.filter((each) => each.state === "riding")) {
      rider.outcome = outcomes?.get(rider.awaited);
      if (rider.outcome) rider.wake();
      else this.#enqueue(rider);
    }
    if (ticket.connection?.idleSince === undefined) ticket.connection?.close();
    else this.#idle.add(ticket.connection);
    this.connected(ticket);
  }

  // For a process that is out of descriptors. Returns whether another request will give one back.
  shrink() {
    this.#limit = Math.min(this.#limit, this.#admitted - 1);
    return this.#admitted > 1 || this.#idle.size > 0;
  }

  closeIdle(link) {
    for (const connection of this.#idle) if (connection.link === link) this.#drop(connection);
  }

  #drop(connection) {
    this.#idle.delete(connection);
    connection.close();
  }

  #enqueue(ticket) {
    ticket.state = "queued";
    this.#queues.get(ticket.lane).add(ticket);
  }

  #count(ticket, change) {
    this.#admitted += change;
    this.#held[ticket.lane] += change;
  }

  #idleFor(ticket) {
    return [...this.#idle].findLast((connection) => connection.link === ticket.link);
  }

  #reserve() {
    return Math.min(LANE_RESERVE, this.#limit >> 4);
  }

  #hasSpare() {
    return this.#admitted < this.#limit - (this.#queues.size - 1) * this.#reserve();
  }

  #mayWaitLong(ticket) {
    return ticket.lane === "wait" && this.#hasSpare() && this.#held.long < Math.min(LONG_WAITS_MAX, this.#limit >> 3);
  }

  #mayAdmit(ticket) {
    const held = this.#held[ticket.lane];
    const hasRoom = this.#mayWaitLong(ticket) || held < this.#reserve() || (held < LANES[ticket.lane] && this.#hasSpare());
    return held === 0 || (hasRoom && (this.#connecting < HANDSHAKES_MAX || this.#idleFor(ticket) !== undefined));
  }

  #admit(ticket) {
    const queue = this.#queues.get(ticket.lane);
    queue.delete(ticket);
    let left = BATCH_ITEMS_MAX - 1;
    for (const rider of ticket.awaited ? queue : []) {
      if (left-- === 0) break;
      if (!rider.awaited || rider.link !== ticket.link) continue;
      queue.delete(rider);
      rider.state = "riding";
      ticket.riders.push(rider);
    }
    if (this.#mayWaitLong(ticket)) ticket.lane = "long";
    Object.assign(ticket, { state: "admitted", connection: this.#idleFor(ticket) });
    this.#count(ticket, 1);
    ticket.connecting = !this.#idle.delete(ticket.connection);
    if (ticket.connecting) this.#connecting++;
    ticket.wake();
  }

  #dispatch() {
    for (;;) {
      const heads = [...this.#queues.values()].map(([head]) => head).filter((head) => head && this.#mayAdmit(head));
      if (heads.length === 0) break;
      this.#admit(heads.reduce((oldest, head) => (head.queuedAt < oldest.queuedAt ? head : oldest)));
    }
    for (const connection of this.#idle) if (this.#idle.size > Math.min(IDLE_CONNECTIONS_MAX, this.#limit - this.#admitted)) this.#drop(connection);
  }
}

const pool = new Pool();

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
  if (answer.status === 413) throw new Invalid("the request body is too large for a proxy in front of Skep (status 413)");
  const Kind = answer.status >= 300 && answer.status < 500 ? Invalid : Unknown;
  throw new Kind(`the answer is not from Skep: status ${answer.status}, ${JSON.stringify(answer.body.toString("utf8", 0, 200))}`);
}

const INVOCATION_ID = /^v-[0-7][0-9A-HJKMNP-TV-Z]{25}$/; // A malformed id would fail a whole batch.

// What to send now: the server gets the time that is left, and the ids of the riders.
function fitted(request, ticket) {
  const waits = Math.ceil(Math.max(0, Math.min(request.waits ?? 0, request.until - now(), ticket.lane === "wait" ? SHARED_WAIT_MS : Infinity)));
  if (request.method === "GET" && request.ids && ticket.riders.length === 0) return { ...request, waits, parameters: { wait_ms: waits } };
  if (request.ids) {
    const body = Buffer.from(JSON.stringify({ ids: [...new Set([...request.ids, ...ticket.riders.map((rider) => rider.awaited)])], wait_ms: waits }));
    return { ...request, method: "POST", path: "/outcomes", body, waits, needs: ["items", "errors"], NotFound: Invalid };
  }
  const shortened = request.delayed && request.lane === "call" && request.until < Infinity;
  return shortened ? { ...request, waits, parameters: { ...request.parameters, timeout_ms: Math.max(1, waits) } } : request;
}

// The requests to one server. A request has method, path, lane, parameters, body, key, signal and NotFound, and:
//
//     waits       how long the server may think
//     until       the end of the caller's timeout
//     grace       the silence that ends it after that
//     needs       the keys of its answer, where that is JSON
//     ids         the invocations whose outcomes it reads; such a request changes nothing
//     trace       the headers of its trace context
//     repeatable  false unless twice is harmless
//     stream      it asks for the output item by item: the answer then has `response`, and `leave` gives the connection back
//     delayed     it has spent some of its timeout in the queue or on earlier tries
class Link {
  #given;
  #token;
  #ca;
  #reachedAt = -Infinity; // when the server last answered
  #failure = { at: -Infinity }; // the last attempt to connect that failed

  constructor(given, patience) {
    const found = settings(given);
    this.local = found.local;
    this.address = addressOf(found.local ? "http://localhost" : found.url);
    const { parts, secure, host, port } = this.address, { secureContext, hasClusterCa } = secure ? trustOf(found) : {};
    this.secureContext = secureContext;
    const proxy = found.proxy && parseProxy(found.proxy);
    if (found.proxy && !proxy) throw new Invalid("proxy: not an address such as http://USER:PASSWORD@HOST:PORT");
    if (proxy && !secure) throw new Invalid(`proxy: ${found.url} would show the token to the proxy: use https`);
    this.url = found.url;
    this.patience = patience;
    this.#given = given;
    this.#token = found.token;
    this.#ca = found.ca;
    this.gateways = new Gateways(new Gateway(parts.hostname, port, { url: found.url, name: host, authority: parts.host, proxy }));
    const hasPrefix = bare(parts.pathname) !== ""; // Only a proxy has one.
    if (secure && !hasPrefix) this.gateways.follow({ hasClusterCa, hasEnvironmentProxy: (given.proxy ?? null) === null });
  }

  // The environment's proxy is often on another machine, where loopback is not ours. A direct connection then takes its place for good.
  async #reachOne(connection, request, gateway) {
    if (!(gateway.proxy && gateway.loopback && (this.#given.proxy ?? null) === null)) return connection.open(request, gateway, gateway.proxy);
    try {
      return await connection.open(request, gateway, gateway.proxy, OPTIONAL_PROXY_MS);
    } catch (error) {
      request.signal?.throwIfAborted();
      if (lacksDescriptors(error)) throw error;
      await connection.open(request, gateway).catch((direct) => {
        request.signal?.throwIfAborted();
        if (!(direct instanceof SkepError)) direct.message = `${error.message || error.code}; without the proxy: ${direct.message || direct.code}`;
        throw direct;
      });
      gateway.proxy = undefined;
    }
  }

  // Connects to the first gateway that answers. If none does, throws the given URL's error.
  async #reach(connection, request, avoided) {
    const { gateways } = this, failures = new Map();
    for (const gateway of gateways.order.filter((each) => each !== avoided)) {
      const began = now();
      if (failures.size > 0 && began >= request.until + request.grace) break;
      try {
        await this.#reachOne(connection, request, gateway);
        return gateways.noteSuccess(gateway, now() - began);
      } catch (error) {
        request.signal?.throwIfAborted();
        if (lacksDescriptors(error)) throw error;
        failures.set(gateway, error);
        gateways.noteFailure(gateway);
      }
    }
    if ([...failures.values()].some(({ code }) => code === "ETIMEDOUT")) gateways.noteSlowness();
    gateways.load(); // Another process may know more.
    throw failures.get(gateways.given) ?? marked(new Error("no answer in time"), EXPIRED);
  }

  // For a connection that no retry follows. Its timeouts grow while the gateways are slow.
  async #reachPatiently(connection, request) {
    for (const until = now() + CONNECT_MS; ; ) {
      try {
        return await this.#reach(connection, request);
      } catch (error) {
        if (error.code !== "ETIMEDOUT" || now() >= until || !this.gateways.hasSeveral) throw error;
      }
    }
  }

  // Sets `lostAt` if the gateway's machine is silent, and another gateway answers.
  async #check(gateway, signal) {
    const connection = new Connection(this), request = { until: Infinity, grace: GRACE_MS, signal };
    gateway.checkedAt = now();
    try {
      await this.#reachOne(connection, request, gateway);
      gateway.noteAnswer();
    } catch (error) {
      // A gateway that stops refuses connections, but still finishes its requests.
      if (signal.aborted || error.code === "ECONNREFUSED" || error instanceof SkepError || lacksDescriptors(error)) return;
      const hasMoved = await this.#reach(connection, request, gateway).then(() => true, () => false);
      if (hasMoved) gateway.lostAt = Math.min(gateway.lostAt, now());
    } finally {
      connection.close();
    }
  }

  // Fails a request whose gateway is lost: a machine that loses power closes no connection. Returns a function that ends the watch.
  #watch(connection, request) {
    const { gateway } = connection;
    const patience = request.repeatable ? 0 : ANSWER_MS; // Only the gateway's return can save a request that must not be repeated.
    let moved, check, isOver = false;
    const timer = setInterval(async () => {
      const before = moved;
      moved = connection.moved;
      if (moved !== before || !this.gateways.hasSeveral) return;
      if (now() - gateway.checkedAt >= QUIET_MS) await this.#check(gateway, (check ??= new AbortController()).signal);
      if (!isOver && now() >= gateway.lostAt + patience) connection.fail(new Error("the gateway has gone silent"));
    }, QUIET_MS / 2);
    return () => {
      isOver = true;
      clearInterval(timer);
      check?.abort();
    };
  }

  // A request that must not be repeated avoids a gateway that may have been lost meanwhile.
  async #mayReuse(connection, request) {
    if (!(await connection.usable()) || connection.gateway !== this.gateways.order[0]) return false;
    return request.repeatable || !this.gateways.hasSeveral || now() - connection.gateway.answeredAt < QUIET_MS;
  }

  async forward() {
    const connection = new Connection(this), request = { until: Infinity, grace: GRACE_MS };
    try {
      await this.#reachPatiently(connection, request);
      return await connection.upgrade(request);
    } catch (error) {
      throw error instanceof SkepError ? error : new Unreachable(`${this.url}: ${error.message || error.code}`);
    }
  }

  // Returns false if the process is out of descriptors, and the request should queue again.
  async #connect(ticket, request) {
    if (ticket.connection && (await this.#mayReuse(ticket.connection, request))) return true;
    ticket.connection?.close();
    // Requests that queued behind a failed attempt share its failure, or each would wait for its own timeout in turn.
    if (this.#reachedAt < ticket.queuedAt && ticket.queuedAt < this.#failure.at) throw marked(new Unreachable(this.#failure.message), UNSENT);
    ticket.connection = new Connection(this);
    try {
      await this.#reach(ticket.connection, request);
    } catch (error) {
      request.signal?.throwIfAborted();
      if (error instanceof SkepError) throw error;
      if (lacksDescriptors(error) && pool.shrink()) return false;
      const { proxy } = this.gateways.given, others = this.gateways.hasSeveral ? "; no other gateway answers either" : "";
      const message = `${this.url}${proxy ? ` through the proxy ${proxy.name}` : ""}: ${error.message || error.code}${others}`;
      const unsent = error.syscall !== "getaddrinfo", expired = Boolean(error[EXPIRED]);
      if (unsent && !expired) this.#failure = { at: now(), message };
      throw marked(marked(new Unreachable(message), UNSENT, unsent), EXPIRED, expired);
    }
    pool.connected(ticket);
    return true;
  }

  async #exchange(connection, request, token) {
    const query = String(new URLSearchParams(request.parameters));
    const { gateway } = connection;
    const headers = { host: gateway.authority, "user-agent": `skep.mjs/${version}`, "skep-parts": "1" };
    if (token) headers.authorization = `Bearer ${token}`;
    Object.assign(headers, request.trace);
    if (request.key) headers["idempotency-key"] = Buffer.from(request.key).toString("latin1");
    if (request.stream) headers.accept = ITEMS_TYPE;
    const endWatch = this.#watch(connection, request);
    let answer;
    try {
      answer = await connection.exchange(request, `${bare(this.address.parts.pathname)}/api/v1${request.path}${query && "?"}${query}`, headers);
    } catch (error) {
      request.signal?.throwIfAborted();
      throw marked(new Unknown(`${gateway.url}: ${error.message || error.code}`), EXPIRED, Boolean(error[EXPIRED]));
    } finally {
      endWatch();
    }
    this.#reachedAt = now();
    gateway.noteAnswer();
    this.gateways.learn(answer.headers["skep-gateways"]);
    try {
      if (answer.status >= 300) throw refusal(fieldsOf(answer, ["code"]), request.NotFound);
    } catch (error) {
      const isLeaderless = answer.headers["skep-leader"] === "none";
      if (isLeaderless) this.gateways.noteNoLeader(gateway);
      throw marked(marked(error, STATUS, answer.status), LEADERLESS, isLeaderless);
    }
    return request.needs ? { ...answer, fields: fieldsOf(answer, request.needs) } : answer;
  }

  // Queues for a connection and sends the request. Returns undefined if nothing was sent, and it should queue again.
  async #once(request, token) {
    const awaited = request.lane === "wait" && request.method === "GET" && INVOCATION_ID.test(request.ids[0]) ? request.ids[0] : undefined;
    const ticket = { link: this, lane: request.lane, awaited, queuedAt: now(), riders: [] };
    let outcomes, streams;
    try {
      // A poll has no time of its own, but is still worth its turn.
      await within(request.until - now() + (request.lane === "poll" ? ANSWER_MS : 0), request.signal, (wake) => {
        pool.enter(Object.assign(ticket, { wake }));
        request.delayed ||= ticket.state !== "admitted";
      });
      if (ticket.state === "admitted") {
        if (!(await this.#connect(ticket, request))) return undefined;
        const answer = await this.#exchange(ticket.connection, fitted(request, ticket), token);
        streams = answer.response !== undefined;
        if (streams) return { ...answer, leave: () => ticket.state === "left" || pool.leave(ticket) };
        if (ticket.riders.length === 0) return answer;
        outcomes = new Map([...answer.fields.items, ...answer.fields.errors].map((each) => [each.invocation, each]));
        ticket.outcome = outcomes.get(awaited) ?? { state: "queued" };
      }
    } finally {
      if (!streams) pool.leave(ticket, outcomes);
    }
    if (!ticket.outcome) throw marked(marked(new Timeout("the timeout passed while the request waited for a connection; it was not sent"), UNSENT), EXPIRED);
    if (ticket.outcome.state === undefined) throw refusal(ticket.outcome, Gone);
    return { fields: ticket.outcome };
  }

  // Reads the token again from its source. Returns whether there is another token to try.
  #renewToken(refused) {
    try {
      const fresh = settings(this.#given);
      const hasMoved = fresh.ca === this.#ca && this.gateways.isOfCluster(fresh.url); // A login after the loss of a gateway has the URL of another one.
      if (hasMoved || bare(fresh.url) === bare(this.url)) this.#token = fresh.token;
    } catch (error) {
      if (!(error instanceof Invalid)) throw error;
    }
    return this.#token !== refused;
  }

  // For how long after its first failure a request is tried again. A server that was never reached may be a wrong address.
  #retryMs(request, error, doubted) {
    if (!passes(error)) return 0;
    if (request.repeatable && (doubted || this.#reachedAt > -Infinity)) return this.patience;
    return error[UNSENT] ? Math.min(this.patience, this.#reachedAt > -Infinity ? RESTART_MS : RECONNECT_MS) : 0;
  }

  // Sends the request, and again while that is safe and may help.
  async send(given) {
    const request = { until: Infinity, grace: GRACE_MS, repeatable: true, ...given };
    let doubted = false, renewed = false, moves = 0, failedAt;
    for (let pause = 20; ; pause = Math.min(2 * pause, 2000)) {
      const token = this.#token;
      let ms = pause * (0.5 + Math.random() / 2);
      try {
        const answer = await this.#once(request, token);
        if (answer) return { ...answer, doubted };
      } catch (error) {
        if (!(error instanceof SkepError)) throw error;
        if (error[STATUS] === 401 && !error.invocation && !renewed && this.#renewToken(token)) {
          renewed = request.delayed = true;
          continue;
        }
        doubted ||= error instanceof Unknown;
        const at = now();
        const mayMove = moves < Math.min(MOVES_MAX, this.gateways.order.length - 1);
        if (error[LEADERLESS] && mayMove && at < request.until) { // Nothing was done.
          moves++;
          request.delayed = true;
          continue;
        }
        failedAt ??= at;
        const left = Math.min(request.until, failedAt + this.#retryMs(request, error, doubted)) - at;
        ms = Math.min(left, error.retryAfter ?? ms);
        if (left <= 0 || (request.lane === "call" && ms >= request.until - at)) {
          if (request.ids) throw error instanceof Unknown && !error[EXPIRED] ? new Unreachable(error.message) : error;
          throw doubted ? inDoubt(error) : error;
        }
      }
      request.delayed = true;
      await sleep(ms, request.signal);
    }
  }
}

const stallsShown = new Set(); // of kinds, by function

// fields: of an outcome, or of a batch of outcomes.
function noteStall(name, { stalled, stalled_why: why }) {
  if (!stalled || stallsShown.has(`${stalled} ${name}`)) return;
  stallsShown.add(`${stalled} ${name}`);
  // The reason may quote a function, and warnings go to a terminal.
  process.emitWarning(`still waiting: ${why}`.replace(/[\x00-\x08\x0b-\x1f\x7f-\x9f]/g, "?"));
}

// The outcome of an invocation, after a "wait" for its end or at once for a "poll".
async function outcomeOf(link, id, lane, { until = Infinity, grace = GRACE_MS, signal }) {
  const request = { method: "GET", path: `/invocations/${id}/result`, lane, waits: lane === "wait" ? LONG_WAIT_MS : 0, needs: ["state"], ids: [id] };
  try {
    return (await link.send({ ...request, until, grace, signal, NotFound: Gone })).fields;
  } catch (error) {
    // A wait that got no turn may have missed the outcome.
    if (lane === "wait" && error instanceof Timeout && error[UNSENT]) return outcomeOf(link, id, "poll", { until, signal });
    throw noted(error, { invocation: id });
  }
}

// ---- Payloads in parts ----

const tooLarge = () => new Invalid(`the payload has more than the ${LARGE_BYTES_MAX} bytes that are allowed`);
const viewOf = (bytes) => (ArrayBuffer.isView(bytes) ? new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.byteLength) : new Uint8Array(bytes));

// A spawn's payload as an iterable of bytes. A small value is copied at once: the caller may reuse it.
function piecesOf(payload) {
  if (isBlob(payload) || isBytes(payload)) {
    const size = isBlob(payload) ? payload.size : payload.byteLength;
    if (size > LARGE_BYTES_MAX) throw tooLarge();
    return size <= PAYLOAD_BYTES_MAX ? [encode(payload)] : isBlob(payload) ? payload.stream() : [payload];
  }
  if (payload?.[Symbol.asyncIterator]) return payload;
  return payload === undefined || payload === null ? [] : [Buffer.from(toJson(payload))];
}

// Yields { part, last }. A part is known to be the last only when the pieces have ended.
async function* partsOf(pieces) {
  let held = [], room = PAYLOAD_BYTES_MAX, size = 0;
  try {
    for await (const piece of pieces) {
      if (typeof piece !== "string" && !isBytes(piece)) throw new Invalid(`the payload gives ${typeof piece}, not bytes or text`);
      let rest = typeof piece === "string" ? Buffer.from(piece) : viewOf(piece);
      if ((size += rest.length) > LARGE_BYTES_MAX) throw tooLarge();
      while (rest.length > 0) {
        if (room === 0) {
          yield { part: Buffer.concat(held.splice(0)), last: false };
          room = PAYLOAD_BYTES_MAX;
        }
        const taken = Buffer.from(rest.subarray(0, room));
        held.push(taken);
        [rest, room] = [rest.subarray(taken.length), room - taken.length];
      }
    }
  } catch (cause) {
    throw cause instanceof SkepError ? cause : new Invalid(`the payload could not be read: ${cause?.message ?? cause}`, { cause });
  }
  yield { part: Buffer.concat(held), last: true };
}

// Sends the spawn's request with its payload, or after the upload of a large payload. path: the function's.
async function sendSpawn(link, path, request, payload) {
  const { signal } = request, upload = randomBytes(16).toString("hex");
  const awaited = (promise) => within(Infinity, signal, (resolve, reject) => promise.then(resolve, reject));
  const unreadable = (cause) => Promise.reject(new Invalid(`the payload could not be read: ${cause?.message ?? cause}`, { cause }));
  signal?.throwIfAborted();
  const parts = partsOf(piecesOf(isPromise(payload) ? await awaited(Promise.resolve(payload).catch(unreadable)) : payload));
  let number = 0, size = 0;
  try {
    for (;;) {
      const { part, last } = (await awaited(parts.next())).value;
      if (last && number === 0) return await link.send({ ...request, body: part });
      await link.send({ method: "PUT", path: `${path}/parts`, lane: "spawn", parameters: { upload, number: ++number }, body: part, signal });
      size += part.length;
      if (last) return await link.send({ ...request, parameters: { ...request.parameters, upload, upload_bytes: size } });
    }
  } catch (error) {
    parts.return().catch(() => {});
    if (number > 0 && !(error instanceof Unreachable || error instanceof Unknown)) {
      // The upload also expires.
      await link.send({ method: "DELETE", path: `${path}/parts`, lane: "cancel", parameters: { upload }, repeatable: false }).catch(() => {});
    }
    throw error;
  }
}

// An output over 4 MiB that is still to be fetched.
class InParts {
  constructor(outcome) {
    this.invocation = outcome.invocation;
    this.size = outcome.output_bytes;
  }

  async *parts(link, signal) {
    const { invocation } = this;
    for (let at = 0; at < this.size; at += PAYLOAD_BYTES_MAX) {
      const parameters = { number: at / PAYLOAD_BYTES_MAX + 1 };
      const { body } = await link.send({ method: "GET", path: `/invocations/${invocation}/output`, lane: "spawn", parameters, signal, NotFound: Gone })
        .catch((error) => Promise.reject(noted(error, { invocation })));
      if (body.length !== Math.min(PAYLOAD_BYTES_MAX, this.size - at)) {
        throw errorOf(Unreachable, { message: `the part of the output at byte ${at} has the wrong size`, invocation });
      }
      yield body;
    }
  }

  async value(link, output, signal) {
    const data = Buffer.allocUnsafe(this.size);
    let at = 0;
    for await (const part of this.parts(link, signal)) at += part.copy(data, at);
    return decode(data, output, this.invocation);
  }
}

// ---- The client ----

export class Client {
  #link;

  constructor({ url, token, tokenFile, ca, proxy, patience = 60_000, ...others } = {}) {
    noOthers(others);
    this.#link = new Link({ url, token, tokenFile, ca, proxy }, milliseconds("patience", patience));
    this.url = this.#link.url;
  }

  fn(name, options = {}) {
    return new SkepFunction(this.#link, name, outputOf(options));
  }

  invocation(id, options = {}) {
    return new Invocation(this.#link, id, outputOf(options));
  }

  attach(id, options = {}) {
    return SkepFunction.attach(this.#link, id, false, options);
  }

  attachHeld(id, options = {}) {
    return SkepFunction.attach(this.#link, id, true, options);
  }

  close() {
    pool.closeIdle(this.#link);
  }
}

let shared;

function sharedClient() {
  const wanted = JSON.stringify(settings({}));
  if (shared?.wanted !== wanted) shared = { wanted, client: new Client() };
  return shared.client;
}

export const fn = (name, options) => sharedClient().fn(name, options);
export const attach = (id, options) => sharedClient().attach(id, options);
export const invocation = (id, options) => sharedClient().invocation(id, options);

export function scheduledTime(request) {
  const headers = request?.headers, name = "skep-scheduled-time";
  const text = request === undefined ? process.env.SKEP_SCHEDULED_TIME : typeof headers?.get === "function" ? headers.get(name) : headers?.[name];
  return text ? new Date(text) : null;
}

class Invocation {
  #link;
  #output;
  #isOwn; // Its key was made up here, so no other spawn expects its output.
  existing = false;

  constructor(link, id, output, isOwn = false) {
    this.#isOwn = isOwn;
    this.#link = link;
    this.#output = output;
    this.id = pathPart("invocation id", id);
  }

  async #delete(path, parameters, signal) {
    try {
      await this.#link.send({ method: "DELETE", path: `/invocations/${this.id}${path}`, lane: "cancel", parameters, signal, NotFound: Gone });
    } catch (error) {
      throw noted(error, { invocation: this.id });
    }
  }

  async result(options = {}) {
    const outcome = await this.#end(options), found = valueOf(outcome, this.#output);
    const value = found instanceof InParts ? await found.value(this.#link, this.#output, options.signal) : found;
    await this.#noteRead(outcome);
    return value;
  }

  // Lets a full store evict the output. Reading does not depend on it, so no failure is thrown.
  async #noteRead(outcome) {
    if (!this.#isOwn || !(outcome.output_bytes > INLINE_BYTES_MAX)) return;
    this.#isOwn = false;
    const body = Buffer.from(JSON.stringify({ ids: [this.id] })), until = now() + GRACE_MS;
    await this.#link.send({ method: "POST", path: "/releases", lane: "cancel", parameters: { lazy: "true" }, body, until, repeatable: false }).catch(() => {});
  }

  async save(to, options = {}) {
    const outcome = await this.#end(options), value = valueOf(outcome, "bytes"), large = value instanceof InParts;
    await pipeline(large ? value.parts(this.#link, options.signal) : [value], typeof to === "string" || to instanceof URL ? createWriteStream(to) : to);
    await this.#noteRead(outcome);
    return large ? value.size : value.length;
  }

  async #end({ timeout, signal, ...others }) {
    noOthers(others);
    const ms = timeout === undefined ? Infinity : milliseconds("timeout", timeout);
    const until = now() + ms, grace = Math.max(WAIT_GRACE_MS, GRACE_MS - ms); // A short timeout still allows a round trip.
    for (;;) {
      const outcome = await outcomeOf(this.#link, this.id, ms > 0 ? "wait" : "poll", { until, grace, signal }).catch((error) => {
        throw error?.[EXPIRED] ? errorOf(NotEnded, { message: `the state of ${this.id} is not known: ${error.message}`, invocation: this.id }) : error;
      });
      if (outcome.state !== "queued") return outcome;
      noteStall(outcome.function, outcome.blocked && now() < until ? { stalled: "blocked", stalled_why: outcome.blocked } : outcome);
      const why = outcome.blocked ? `: ${outcome.blocked}` : "";
      if (now() >= until) throw errorOf(NotEnded, { message: `${this.id} has not finished yet${why}`, invocation: this.id });
    }
  }

  async release({ signal, ...others } = {}) {
    noOthers(others);
    await this.#delete("/result", {}, signal);
  }

  async cancel({ reason, signal, ...others } = {}) {
    noOthers(others);
    try {
      await this.#delete("", reason ? { reason } : {}, signal);
      return true;
    } catch (error) {
      if (!(error instanceof Invalid && error.code === "CONFLICT")) throw error;
      // It has ended, perhaps by a try of this very request whose answer was lost.
      return (await outcomeOf(this.#link, this.id, "poll", { signal })).state === "canceled";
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

  async #request(payload, { timeout, again = false, revision, signal, trace, ...others }, stream) {
    noOthers(others);
    trace = traceHeaders(trace);
    const waits = timeout === undefined ? Infinity : wholeMs("timeout", timeout);
    const parameters = timeout === undefined ? {} : { timeout_ms: waits };
    if (revision !== undefined) parameters.revision = revision;
    const until = now() + waits;
    const body = await bodyOf(payload, until, signal);
    const path = `${this.#path}/call`;
    return { method: "POST", path, lane: "call", parameters, body, waits, until, grace: CALL_GRACE_MS, repeatable: again, signal, stream, trace };
  }

  async #call(payload, options, stream) {
    const request = await this.#request(payload, options, stream);
    return { ...(await this.#link.send(request)), until: request.until };
  }

  async call(payload, options = {}) {
    const answer = await this.#call(payload, options, false);
    return decode(answer.body, this.#output, answer.headers["skep-invocation"]);
  }

  async *stream(payload, options = {}) {
    const answer = await this.#call(payload, options, true);
    if (!answer.response) throw errorOf(Unknown, { message: `${this.#link.url}: the answer is not a stream`, invocation: answer.headers["skep-invocation"] });
    yield* new Items(answer, this.#link.url, options.signal).values(this.#output);
  }

  async spawn(payload, { key, signal, trace, ...options } = {}) {
    const isOwn = key === undefined;
    key = keyOf(key);
    const request = { method: "POST", path: `${this.#path}/spawn`, lane: "spawn", parameters: spawnOptions(options), key, signal, trace: traceHeaders(trace) };
    try {
      const { fields } = await sendSpawn(this.#link, this.#path, { ...request, needs: ["invocation"] }, payload);
      return Object.assign(new Invocation(this.#link, fields.invocation, this.#output, isOwn), { key, existing: Boolean(fields.existing) });
    } catch (error) {
      throw noted(error, { key });
    }
  }

  map(inputs, options = {}) {
    return new Outputs({ link: this.#link, path: this.#path, output: this.#output, name: this.name }, inputs, options);
  }

  async sandbox(options = {}) {
    return new Sandbox(await holdOpen(this.#link, this.#path, false, options));
  }

  async hold(options = {}) {
    return this.#held(await holdOpen(this.#link, this.#path, true, options));
  }

  static async attach(link, id, handler, { wait = "10m", onNotice, signal, ...others }) {
    noOthers(others);
    const until = now() + milliseconds("wait", wait);
    for (;;) {
      const fields = await holdOutcome(link, pathPart("sandbox id", id), signal);
      if (!fields.sandbox) throw new Denied(`${id} is not a sandbox of yours; ${fields.tenant} created it`);
      if ((fields.sandbox === "handler") !== handler) throw new Invalid(`${id} ${handler ? "runs commands; use attach" : "holds a handler; use attachHeld"}`);
      const instance = fields.instance ?? await holdAwait(link, id, until, signal).catch((error) => (error instanceof Canceled ? null : Promise.reject(error)));
      if (instance === null) continue; // The next outcome says why it has ended.
      const of = new SkepFunction(link, fields.function, outputOf({})), hold = holdOf(link, of.#path, { id, instance, existing: true }, onNotice);
      return handler ? of.#held(hold) : new Sandbox(hold);
    }
  }

  async sandboxes(options = {}) {
    const rows = await ownRows(this.#link, "sandboxes", { name: this.name.replace(/^default\//, "") }, options);
    return rows.sort((a, b) => a.created_ms - b.created_ms).map((row) => ({
      id: row.invocation, state: row.state, handler: row.sandbox === "handler", key: row.key, saved: row.saved || null,
      subdirectory: row.subdirectory || null, created: new Date(row.created_ms), ms: row.left_ms,
    }));
  }

  async saved(options = {}) {
    const rows = await ownRows(this.#link, "saved", { space: this.#space() }, options);
    return rows.map((row) => ({ name: row.name, function: row.function, size: row.bytes, created: new Date(row.saved_ms) }));
  }

  async deleteSaved(name, { signal, ...others } = {}) {
    noOthers(others);
    const body = Buffer.from(JSON.stringify({ name: `${this.#space()}/${name}` }));
    await this.#link.send({ method: "POST", path: "/actions/saved.delete", lane: "spawn", body, repeatable: false, signal, NotFound: Gone });
  }

  #space() {
    return this.name.includes("/") ? this.name.split("/")[0] : "default";
  }

  #held(hold) {
    return new Held(hold, async (payload, given) => {
      const answer = await hold.send(await this.#request(payload, given, false));
      return decode(answer.body, this.#output, answer.headers["skep-invocation"]);
    });
  }
}

// ---- Sandboxes ----

// null: a change of the leader has ended the hold.
async function holdAwait(link, id, until, signal) {
  for (;;) {
    const waits = Math.ceil(Math.min(LONG_WAIT_MS, Math.max(0, until - now())));
    const request = { method: "GET", path: `/invocations/${id}/sandbox`, lane: "call", parameters: { wait_ms: waits }, waits, needs: ["state"] };
    const { fields } = await link.send({ ...request, signal, NotFound: Gone });
    if (fields.instance) return fields.instance;
    if (fields.state !== "queued" && fields.code === "UNAVAILABLE" && now() < until) return null;
    if (fields.state !== "queued") throw errorOf(OF_WORK.get(fields.code) ?? Failed, fields);
    const why = fields.held || fields.message || `see skep why ${fields.function}`;
    if (now() >= until) throw errorOf(Timeout, { message: `the sandbox got no instance in time: ${why}`, invocation: id });
    if (fields.held) await sleep(TURN_MS, signal);
  }
}

async function ownRows(link, query, parameters, { signal, ...others }) {
  noOthers(others);
  const page = async (more) =>
    (await link.send({ method: "GET", path: `/queries/${query}`, lane: "spawn", parameters: { ...parameters, ...more }, needs: ["items"], signal })).fields;
  const all = [await page()], { pages } = all[0];
  while (all.length < pages) all.push(await page({ page: all.length, pages }));
  return all.flatMap(({ items }) => items).filter((row) => row.own);
}

async function holdOutcome(link, id, signal) {
  const request = { method: "GET", path: `/invocations/${id}/sandbox`, lane: "call", parameters: { wait_ms: 0 }, waits: 0, needs: ["state"] };
  const { fields } = await link.send({ ...request, signal, NotFound: Gone });
  if (fields.state !== "queued") throw errorOf(Gone, { message: `the sandbox has ended: ${fields.message}`, invocation: id });
  return fields;
}

async function holdClose(link, id, options) {
  await new Invocation(link, id).cancel({ ...options, reason: "its owner closed it" }).catch((error) => error instanceof Gone || Promise.reject(error));
}

async function holdNotice(link, id, { signal, ...others }) {
  noOthers(others);
  const fields = await holdOutcome(link, id, signal);
  return fields.notice ? { reason: fields.notice, ms: fields.ends_in_ms } : null;
}

// Returns a function that takes each response's headers. It reports a notice that is new, near its end or withdrawn.
function noticeTeller(id, onNotice) {
  let told = null;
  return ({ "skep-notice": reason, "skep-ends-in-ms": ms }) => {
    const before = told;
    told = reason ? `${reason} ${Number(ms) <= NOTICE_NEAR_MS}` : null;
    if (told === before) return;
    if (onNotice) onNotice(reason ? { reason, ms: Number(ms) } : null);
    else process.emitWarning(`the sandbox ${id} ${reason ? `may end in ${Math.floor(ms / 1000)} s: ${reason}` : "continues for now; the notice may return"}`);
  };
}

// Spawns an invocation that holds an instance, and waits for the instance.
async function holdOpen(link, path, handler, { timeout, key, wait = "10m", priority, saved, subdirectory, revision, onNotice, signal, ...others }) {
  noOthers(others);
  if (onNotice !== undefined && typeof onNotice !== "function") throw new Invalid("onNotice: not a function");
  const until = now() + milliseconds("wait", wait), parameters = { ...spawnOptions({ timeout, priority }), handler };
  for (const [name, value] of Object.entries({ saved, subdirectory, revision })) {
    if (typeof value === "string") parameters[name] = value;
    else if (value !== undefined) throw new Invalid(`${name}: not a string`);
  }
  const request = { method: "POST", path: `${path}/sandboxes`, lane: "spawn", parameters, key: keyOf(key), needs: ["invocation"], signal };
  const { fields } = await link.send({ ...request, until: Math.max(until, now() + GRACE_MS) });
  const id = pathPart("invocation id", fields.invocation), existing = key !== undefined && Boolean(fields.existing);
  const instance = await holdAwait(link, id, until, signal).catch(async (error) => {
    if (key === undefined) await holdClose(link, id).catch(() => {}); // Otherwise others may wait for it.
    else if (error instanceof Gone && now() < until) return null; // It has ended, and somebody else has used its key.
    throw error;
  });
  if (instance === null) {
    await sleep(SHORT_WAIT_MS, signal);
    const left = Math.max(1, Math.ceil(until - now()));
    return holdOpen(link, path, handler, { timeout, key, wait: left, priority, saved, subdirectory, revision, onNotice, signal });
  }
  return holdOf(link, path, { id, instance, existing }, onNotice);
}

// The requests to a hold that has its instance.
function holdOf(link, path, { id, instance, existing }, onNotice) {
  const tell = noticeTeller(id, onNotice), close = (options) => holdClose(link, id, options);

  async function renew(timeout, { signal, ...others }) {
    noOthers(others);
    const parameters = { timeout_ms: wholeMs("timeout", timeout) };
    await link.send({ method: "POST", path: `/invocations/${id}/sandbox/renew`, lane: "spawn", parameters, signal, NotFound: Gone });
  }

  // The key makes each repetition wait for the same save.
  async function save(name, { signal, ...others }) {
    noOthers(others);
    if (typeof name !== "string") throw new Invalid("name: not a string");
    const request = { method: "POST", path: `${path}/sandboxes/save`, lane: "call", parameters: { sandbox: id, instance, saved: name }, key: keyOf() };
    for (let done = false; !done; ) ({ done } = (await link.send({ ...request, waits: LONG_WAIT_MS, needs: ["done"], signal, NotFound: Gone })).fields);
  }

  // Unreachable means that the call has not begun, so it is sent again.
  async function send(call) {
    const named = { ...call, path: `${path}/sandboxes/call`, parameters: { ...call.parameters, sandbox: id, instance }, NotFound: Gone };
    const end = Math.min(call.until ?? Infinity, now() + (call.repeatable ? 0 : link.patience));
    for (let delayed = false; ; delayed = true) {
      try {
        const answer = await link.send({ ...named, delayed });
        tell(answer.headers);
        return answer;
      } catch (error) {
        if (!(error instanceof Unreachable) || now() + SHORT_WAIT_MS >= end) throw error;
      }
      await sleep(SHORT_WAIT_MS, call.signal);
    }
  }
  return { id, instance, existing, close, link, renew, save, send, notice: (options) => holdNotice(link, id, options) };
}

class Hold {
  #close;
  #notice;
  #renew;

  constructor({ id, instance, existing, close, renew, notice }) {
    Object.assign(this, { id, instance, existing });
    this.#close = close;
    this.#notice = notice;
    this.#renew = renew;
  }

  renew(timeout = "1h", options = {}) {
    return this.#renew(timeout, options);
  }

  notice(options = {}) {
    return this.#notice(options);
  }

  close(options = {}) {
    return this.#close(options);
  }

  // If the cluster cannot be reached, the sandbox ends by its idle time.
  async [Symbol.asyncDispose ?? Symbol.for("nodejs.asyncDispose")]() {
    await this.close().catch((error) => (error instanceof Unreachable || error instanceof Unknown ? undefined : Promise.reject(error)));
  }
}

class Held extends Hold {
  #call;

  constructor(hold, call) {
    super(hold);
    this.#call = call;
  }

  call(payload, options = {}) {
    return this.#call(payload, options);
  }
}

// docs/internals/holds.md describes the messages. fields: pairs of a name and a value.
function execEncode(fields, data) {
  const head = fields.map(([name, value]) => `${name}=${typeof value === "boolean" ? Number(value) : value}`);
  if (head.some((field) => field.includes("\0"))) throw new Invalid("a command, variable or path cannot contain a NUL");
  const bytes = Buffer.from(`${head.join("\0")}\0\0`);
  if (bytes.length > EXEC_HEAD_BYTES_MAX) throw new Invalid("the command and its variables have over 1 MiB");
  return Buffer.concat([bytes, data]);
}

// A failure has the `code` that Node gives its own: ENOENT.
function execDecode(body) {
  const end = body[0] === 0 ? -1 : body.indexOf("\0\0");
  const texts = new Map(body.toString("utf8", 0, Math.max(end, 0)).split("\0").map((field) => /^([^=]*)=?(.*)$/s.exec(field).slice(1)));
  if (texts.has("error")) throw Object.assign(new Error(texts.get("error")), { code: texts.get("error_name") });
  return { data: body.subarray(end + 2), texts, number: (name) => Number(texts.get(name) ?? 0) };
}

function bytesOf(name, data) {
  if (typeof data !== "string" && !isBytes(data)) throw new Invalid(`${name}: neither bytes nor a string`);
  return typeof data === "string" ? Buffer.from(data) : viewOf(data);
}

const NO_BYTES = Buffer.alloc(0);

// Joins each connection to a local port with one to skep-web, which checks the link of each request.
async function forwarderOpen(link) {
  (await link.forward()).destroy();
  const open = new Set();
  const server = net.createServer({ noDelay: true }, (local) => {
    open.add(local.on("error", () => {}).on("close", () => open.delete(local)));
    link.forward().then((remote) => Promise.all([pipeline(local, remote), pipeline(remote, local)])).catch(() => local.destroy());
  });
  await new Promise((resolve, reject) => server.on("error", reject).listen(0, "127.0.0.1", resolve));
  return { port: server.address().port, close: () => (server.close(), open.forEach((local) => local.destroy())) };
}

class Sandbox extends Hold {
  #link;
  #forwarder; // a promise
  #save;
  #ask;

  constructor(hold) {
    super(hold);
    this.#save = hold.save;
    this.#link = hold.link;
    // Every request is safe to repeat.
    this.#ask = async (fields, { data = NO_BYTES, waits = 0, signal }) => {
      const body = execEncode([...fields, ["wait_ms", Math.ceil(waits)]], data);
      for (let tries = 1; ; tries++) {
        try {
          return execDecode((await hold.send({ method: "POST", lane: "call", body, waits, repeatable: true, signal })).body);
        } catch (error) {
          if (tries === EXEC_TRIES_MAX || ![Crashed, Timeout, Canceled].some((Kind) => error instanceof Kind)) throw error;
        }
      }
    };
  }

  async run(command, { stdin = NO_BYTES, check = false, env, cwd, timeout, signal, ...others } = {}) {
    noOthers(others);
    const done = await Process.run(new Process(this.#ask, command, { env, cwd, timeout }), bytesOf("stdin", stdin), signal);
    if (!check || done.code === 0) return done;
    if (done.timedOut) throw new Timeout("the command was killed after its timeout");
    const why = done.outOfMemory ? ` (out of memory: ${done.outOfMemory})` : "";
    throw new Failed(`the command exited with ${done.code}${why}: ${done.stderr.subarray(-1000).toString().trim()}`);
  }

  async start(command, { tty = false, drop = false, env, cwd, timeout, signal, ...others } = {}) {
    noOthers(others);
    return Process.start(new Process(this.#ask, command, { env, cwd, timeout }), Boolean(tty), Boolean(drop), signal);
  }

  save(name, options = {}) {
    return this.#save(name, options);
  }

  async url(port, { path = "/", expires = "1h", forward = false, signal, ...others } = {}) {
    noOthers(others);
    if (typeof path !== "string" || !path.startsWith("/")) throw new Invalid("path: it must begin with /");
    const body = Buffer.from(JSON.stringify({ name: this.id, args: { port: String(port), for: `${milliseconds("expires", expires)}ms` } }));
    const request = { method: "POST", path: "/actions/sandbox.url", lane: "call", body, needs: ["message", "detail"], NotFound: Gone, signal };
    const { fields } = await this.#link.send(request);
    let origin = fields.message.split("/?")[0];
    if (forward || !origin) {
      this.#forwarder ??= forwarderOpen(this.#link).catch((error) => {
        this.#forwarder = undefined;
        throw error;
      });
      origin = `http://127.0.0.1:${(await this.#forwarder).port}`;
    }
    return origin + path.replace(/^[^#]*/, (target) => `${target}${target.includes("?") ? "&" : "?"}skep-link=${fields.detail}`);
  }

  close(options) {
    this.#forwarder?.then((forwarder) => forwarder.close(), () => {});
    this.#forwarder = undefined;
    return super.close(options);
  }

  async read(path, { signal, ...others } = {}) {
    noOthers(others);
    for (let parts = [], offset = 0; ; offset += parts.at(-1).length) {
      const { data, number } = await this.#ask(Object.entries({ op: "read", path, offset }), { signal });
      parts.push(data);
      if (number("eof") || data.length === 0) return Buffer.concat(parts);
    }
  }

  async write(path, content, { mode = 0, signal, ...others } = {}) {
    noOthers(others);
    const bytes = bytesOf("data", content);
    for (let offset = 0; offset === 0 || offset < bytes.length; offset += EXEC_DATA_BYTES) {
      const last = offset + EXEC_DATA_BYTES >= bytes.length; // A mode without write permission would refuse further parts.
      const fields = { op: "write", path, offset, mode: last || mode === 0 ? mode : mode | 0o200 };
      await this.#ask(Object.entries(fields), { data: bytes.subarray(offset, offset + EXEC_DATA_BYTES), signal });
    }
  }
}

class Process {
  #send;
  #first; // the fields that start the command, until a response has come
  #key = randomBytes(16).toString("hex");
  #offsets = { in: 0, out: 0, err: 0 };
  #signals = 0;
  #drops = false;
  #timedOut = false;
  #outOfMemory = null;
  #writing = false;
  #unread = { stdout: [], stderr: [] };
  code = null;

  constructor(send, command, { env = {}, cwd = "", timeout }) {
    const words = typeof command === "string" ? ["sh", "-c", command] : command;
    if (!Array.isArray(words) || words.length === 0 || words.some((word) => typeof word !== "string")) {
      throw new Invalid("command: neither a string nor an array of strings");
    }
    const wrong = Object.keys(env).find((name) => name === "" || name.includes("="));
    if (wrong !== undefined) throw new Invalid(`env: ${JSON.stringify(wrong)} is not the name of a variable`);
    this.#send = send;
    this.#first = [["op", "start"], ["cwd", cwd], ["timeout_ms", timeout === undefined ? 0 : wholeMs("timeout", timeout)]]
      .concat(words.map((word) => ["arg", word]), Object.entries(env).map(([name, value]) => ["env", `${name}=${value}`]));
  }

  static async start(process, tty, drop, signal) {
    process.#drops = drop;
    await process.#ask({ tty, drop, rows: 24, cols: 80 }, { signal });
    return process;
  }

  // Each request carries input and fetches output, so that neither blocks the other. An abort kills the command.
  static async run(process, stdin, signal) {
    const offsets = process.#offsets;
    try {
      while (process.code === null) {
        const data = stdin.subarray(offsets.in, offsets.in + EXEC_DATA_BYTES);
        const fields = { in: offsets.in, eof: offsets.in + data.length === stdin.length, until_exit: true };
        const { number } = await process.#collect(fields, Infinity, { data, signal });
        offsets.in = number("in");
        if (number("closed")) stdin = stdin.subarray(0, offsets.in);
      }
    } catch (error) {
      process.#first = undefined;
      if (signal?.aborted) await process.#ask({ signal: 9, signals: ++process.#signals, drop: true }, {}).catch(() => {}); // Nobody reads on.
      throw error;
    }
    return process.wait();
  }

  async #ask(fields, how) {
    const response = await this.#send([...(this.#first ?? [["op", "io"]]), ["key", this.#key], ...Object.entries(fields)], how);
    this.#first = undefined;
    return response;
  }

  async #collect(fields, until, how) {
    const { out, err } = this.#offsets, waits = Math.min(EXEC_WAIT_MS, Math.max(0, until - now()));
    const response = await this.#ask({ output: true, out, err, ...fields }, { ...how, waits }), { data, number } = response;
    if ((number("out") !== out || number("err") !== err) && !this.#drops) {
      throw new Unknown("an answer was lost, and the sandbox has dropped the command's output since");
    }
    const stdout = data.subarray(0, number("out_size")), stderr = data.subarray(stdout.length);
    Object.assign(this.#offsets, { out: number("out") + stdout.length, err: number("err") + stderr.length });
    if (stdout.length > 0) this.#unread.stdout.push(stdout);
    if (stderr.length > 0) this.#unread.stderr.push(stderr);
    this.#outOfMemory = response.texts.get("out_of_memory") ?? null;
    if (number("exited")) [this.code, this.#timedOut] = [number("code"), number("timed_out") !== 0];
    return response;
  }

  #take() {
    return { stdout: Buffer.concat(this.#unread.stdout.splice(0)), stderr: Buffer.concat(this.#unread.stderr.splice(0)) };
  }

  async read({ timeout, signal, ...others } = {}) {
    noOthers(others);
    const until = now() + (timeout === undefined ? Infinity : milliseconds("timeout", timeout));
    while (this.code === null && this.#unread.stdout.length + this.#unread.stderr.length === 0) {
      await this.#collect({}, until, { signal });
      if (now() >= until) break;
    }
    return this.#take();
  }

  async wait({ timeout, signal, ...others } = {}) {
    noOthers(others);
    const until = now() + (timeout === undefined ? Infinity : milliseconds("timeout", timeout));
    while (this.code === null) {
      await this.#collect({ until_exit: true }, until, { signal });
      if (this.code === null && now() >= until) throw new NotEnded("the command has not ended yet");
    }
    return { code: this.code, ...this.#take(), timedOut: this.#timedOut, outOfMemory: this.#outOfMemory };
  }

  async write(content = NO_BYTES, { end = false, signal, ...others } = {}) {
    noOthers(others);
    let rest = bytesOf("data", content);
    if (this.#writing) this.#offsets.in = (await this.#ask({}, { signal })).number("in"); // An aborted write may have arrived.
    for (this.#writing = true; rest.length > 0; ) {
      const { number } = await this.#ask({ in: this.#offsets.in }, { data: rest.subarray(0, EXEC_DATA_BYTES), waits: EXEC_WAIT_MS, signal });
      rest = rest.subarray(number("in") - this.#offsets.in);
      this.#offsets.in = number("in");
      if (rest.length > 0 && number("closed")) throw Object.assign(new Error("the command takes no more input"), { code: "EPIPE" });
    }
    this.#writing = false;
    if (end) await this.#ask({ in: this.#offsets.in, eof: true }, { signal });
  }

  async signal(number = 15, { signal, ...others } = {}) {
    noOthers(others);
    if (!Number.isInteger(number) || number < 1) throw new Invalid(`${String(number)} is not the number of a signal`);
    await this.#ask({ signal: number, signals: ++this.#signals }, { signal });
  }
}

// ---- Streams ----

// Reads the frames of one streamed call: a byte with the kind, four with the size, and the data. Only the last frame proves that the output is complete.
class Items {
  #chunks;
  #unread = Buffer.alloc(0);
  #text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }); // A command's output is cut anywhere.

  constructor(answer, url, signal) {
    Object.assign(this, { answer, url, signal, invocation: answer.headers["skep-invocation"] });
    this.#chunks = answer.response[Symbol.asyncIterator]();
  }

  // undefined at the body's end.
  async #chunk(until) {
    const next = await within(Math.max(0, until - now()) + GRACE_MS, this.signal, (resolve, reject) => this.#chunks.next().then(resolve, reject));
    if (next === NOT_YET) throw new Error("no answer in time");
    return next.value;
  }

  async #take(size) {
    const parts = [this.#unread];
    for (let have = this.#unread.length; have < size; have += parts.at(-1).length) {
      parts.push(await this.#chunk(this.answer.until));
      if (!parts.at(-1)) throw new Error("its last frame is missing");
    }
    const all = parts.length === 1 ? parts[0] : Buffer.concat(parts);
    this.#unread = all.subarray(size);
    return all.subarray(0, size);
  }

  // The kind and the data of a value, however many frames it has.
  async #value() {
    try {
      for (let parts = [], size = 0; ; ) {
        const head = await this.#take(5);
        size += head.readUInt32BE(1);
        if (size > BODY_BYTES_MAX) throw new Error(`an item of over ${BODY_BYTES_MAX} bytes`);
        parts.push(await this.#take(head.readUInt32BE(1)));
        if (head[0] === KIND_END) return [KIND_END, parts.at(-1)];
        if (!(head[0] & KIND_MORE)) return [head[0], Buffer.concat(parts)];
      }
    } catch (error) {
      this.signal?.throwIfAborted();
      throw errorOf(Unknown, { message: `${this.url}: the stream broke off: ${error.message || error.code}`, invocation: this.invocation });
    }
  }

  // Without data: the output has ended.
  #textOf(data) {
    try {
      return this.#text.decode(data, { stream: data !== undefined });
    } catch (error) {
      throw errorOf(Failed, { message: `the output is not valid text: ${error.message}`, invocation: this.invocation });
    }
  }

  // Leaving the pool early closes the connection, which cancels the call.
  async *values(output) {
    const forget = onAbort(this.signal, this.answer.leave);
    try {
      let kind, data;
      while (([kind, data] = await this.#value())[0] !== KIND_END) {
        this.signal?.throwIfAborted();
        yield output === "text" ? this.#textOf(data) : decode(data, output === "auto" ? (KIND_OUTPUTS[kind] ?? "bytes") : output, this.invocation);
      }
      await this.#chunk(0).catch(() => {}); // At the body's end the connection can be used again.
      const fields = fieldsOf({ status: 200, body: data }, ["code"]);
      if (fields.code !== "OK") throw refusal(fields);
      this.#textOf();
    } finally {
      forget();
      this.answer.leave();
    }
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

// What an iterator's result stands for: { done }, or { data } with the payload's bytes or with the error that takes its place. A promise if either is.
function encoded(next) {
  if (isPromise(next)) return Promise.resolve(next).then(encoded);
  if (next.done) return next;
  try {
    const data = encode(next.value);
    return isPromise(data) ? data.catch((error) => error).then((found) => ({ data: found })) : { data };
  } catch (error) {
    return { data: error };
  }
}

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

  // The next input as `encoded` gives it, or NOT_YET.
  async take(ms, signal) {
    if (!this.#coming) {
      const next = encoded(this.#iterator.next());
      if (!isPromise(next)) return next;
      const coming = (this.#coming = {});
      // One reaction for all takes: each race would leave its own on a promise that is slow.
      next.then((result) => (coming.result = result), (error) => (coming.failure = { error })).then(() => coming.wake?.());
    }
    const coming = this.#coming;
    if (!coming.result && !coming.failure) await within(ms, signal, (wake) => (coming.wake = wake));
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
  #unsent = new Map(); // payloads by index; only the last can be over the limit of a batch's item
  #doubtful = new Set(); // of the unsent: a try may have been done
  #pending = new Map(); // indexes by id
  #ended = new Map(); // values and errors, by index
  #large = new Map(); // ids of the ended with a large output, by index
  #unreleased = []; // ids of large outputs that are to be released
  #keeps; // why outputs are not released, if they are not
  #blockedSince;
  #taken = 0;
  #given = 0;
  #spawned = 0;
  #failed = 0;
  #exhausted = false;
  #batch = 1; // grows while inputs come at once: one that was taken does not wait long for the next ones
  #bodyBytesMax = Infinity; // of a batch, once a proxy has refused one as too large
  #sendAt = 0;
  #stuckSince;
  #reported;
  #reader;

  constructor(of, inputs, { ordered = true, errors = "throw", window = 1000, key, progress = false, release, signal, trace, ...options }) {
    if (!["throw", "return"].includes(errors)) throw new Invalid(`errors: ${errors} is neither throw nor return`);
    if (!Number.isInteger(window) || window < 1) throw new Invalid(`window: ${window} is not a positive integer`);
    this.key = keyOf(key, 16);
    this.#plan = { ordered, errors, window, signal, options: spawnOptions(options), report: progress === true ? progressLine(of.name) : progress };
    this.#plan.trace = traceHeaders(trace);
    this.#of = of;
    if (release === undefined && key !== undefined) this.#keeps = "a map with a key keeps its outputs unless you pass release: true";
    else if (release !== undefined && !release) this.#keeps = "this map keeps its outputs because of release: false";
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
      if (Buffer.isBuffer(next.data)) {
        this.#unsent.set(index, next.data);
        size += (next.data.length * 4) / 3; // in base64
      } else if (next.data instanceof SkepError) this.#end(index, next.data);
      else throw next.data;
      if (now() > until) {
        this.#batch = 1;
        return false;
      }
    }
    this.#batch = Math.min(4 * this.#batch, BATCH_ITEMS_MAX);
    return false;
  }

  // The indexes of the unsent inputs that fit into a body, and that body. There are none if the first input is large.
  #nextBatch() {
    const items = new Map();
    let size = 0;
    for (const [index, payload] of this.#unsent) {
      if (payload.length > PAYLOAD_BYTES_MAX) break;
      const item = JSON.stringify({ ...this.#plan.options, payload_base64: payload.toString("base64"), key: `${this.key}-${index + 1}` });
      size += item.length + 1;
      if (items.size > 0 && size > this.#bodyBytesMax) break;
      items.set(index, item);
    }
    return [[...items.keys()], Buffer.from(`{"items":[${[...items.values()].join()}]}`)];
  }

  async #sendLarge([index, payload]) {
    const { options: parameters, signal, trace } = this.#plan, { link, path } = this.#of;
    const request = { method: "POST", path: `${path}/spawn`, lane: "spawn", parameters, key: `${this.key}-${index + 1}`, needs: ["invocation"], signal, trace };
    try {
      this.#pending.set((await sendSpawn(link, path, request, payload)).fields.invocation, index);
      this.#spawned++;
    } catch (error) {
      if (!(error instanceof Busy || error instanceof Invalid)) throw error;
      if (error instanceof Busy && this.#pending.size > 0) {
        this.#sendAt = now() + MAP_WAIT_MS; // This map's own work frees its space.
        return;
      }
      this.#end(index, error);
    }
    this.#unsent.delete(index);
  }

  async #send() {
    const [indexes, body] = this.#nextBatch();
    if (indexes.length === 0) return await this.#sendLarge(this.#unsent.entries().next().value);
    let fields, doubted;
    try {
      const { signal, trace } = this.#plan;
      const request = { method: "POST", path: `${this.#of.path}/spawns`, lane: "spawn", body, needs: ["items"], signal, trace };
      ({ fields, doubted } = await this.#of.link.send(request));
    } catch (error) {
      if (error?.[STATUS] !== 413) throw error;
      if (indexes.length > 1) this.#bodyBytesMax = body.length / 2;
      else if (this.#unsent.delete(indexes[0])) this.#end(indexes[0], error);
      return;
    }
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
    const request = { method: "POST", path: "/outcomes", lane: waits > 0 ? "wait" : "poll", ids: [...asked.keys()], waits, signal: this.#plan.signal };
    const { fields } = await this.#of.link.send(request);
    const end = (id, value) => this.#pending.delete(id) && this.#end(asked.get(id), value);
    for (const outcome of fields.items) {
      if (!this.#keeps && outcome.output_bytes > INLINE_BYTES_MAX) this.#large.set(asked.get(outcome.invocation), outcome.invocation);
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
    noteStall(this.#of.name, fields);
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
    else if (now() - this.#blockedSince >= Math.min(BLOCKED_MS, this.#of.link.patience)) throw new Busy(this.#keeps ? `${why}; ${this.#keeps}` : why);
  }

  // Lets the cluster evict what was read. The map does not depend on it, so no failure is thrown.
  async #release() {
    while (this.#unreleased.length > 0 && !this.#keeps) {
      const ids = this.#unreleased.slice(0, BATCH_ITEMS_MAX);
      const body = Buffer.from(JSON.stringify({ ids }));
      try {
        const request = { method: "POST", path: "/releases", lane: "cancel", parameters: { lazy: "true" }, body, needs: ["errors"], repeatable: false };
        const denied = (await this.#of.link.send({ ...request, signal: this.#plan.signal })).fields.errors.find((item) => item.code === "DENIED");
        if (denied) throw refusal(denied);
      } catch (error) {
        if (!(error instanceof SkepError)) throw error;
        if ([Unreachable, Unknown, Busy].some((kind) => error instanceof kind)) return;
        this.#keeps = `this map cannot release its outputs: ${error.message}`;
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
          let value = this.#ended.get(index);
          if (value instanceof InParts) {
            value = await value.value(this.#of.link, this.#of.output, this.#plan.signal).catch((error) => {
              if (!(error instanceof Failed || error instanceof Gone)) throw error;
              return noted(error, { index, key: `${this.key}-${index + 1}` });
            });
          }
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
