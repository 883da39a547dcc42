// Preloaded into a Node server that becomes a memory snapshot. V8's and OpenSSL's generators would give the same numbers in every
// instance, and neither can be reseeded, so the functions that return random values read the kernel's generator instead.
"use strict";

const crypto = require("crypto");
const { openSync, readSync } = require("fs");

const urandom = openSync("/dev/urandom", "r");

function fill(target, offset = 0, size = undefined) {
  const width = target.BYTES_PER_ELEMENT ?? 1;
  const bytes = ArrayBuffer.isView(target) ? new Uint8Array(target.buffer, target.byteOffset, target.byteLength) : new Uint8Array(target);
  const end = size === undefined ? bytes.length : (offset + size) * width;
  for (let at = offset * width; at < end;) at += readSync(urandom, bytes, at, end - at, null);
  return target;
}

// The original function checks the arguments and makes the result. redraw(result, ...arguments) replaces its content.
function replace(owner, name, redraw) {
  const original = owner?.[name];
  if (typeof original !== "function") return;
  owner[name] = function (...args) {
    if (typeof args.at(-1) !== "function") return redraw(original.apply(this, args), ...args);
    const done = args.pop();
    return original.call(this, ...args, (error, result) => (error ? done(error) : done(error, redraw(result, ...args))));
  };
}

function uuid() {
  const bytes = fill(Buffer.alloc(16));
  bytes[6] = (bytes[6] & 0x0f) | 0x40;
  bytes[8] = (bytes[8] & 0x3f) | 0x80;
  return bytes.toString("hex").replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}

function integer(_, first, second) {
  const [min, range] = second === undefined ? [0, first] : [first, second - first];
  for (;;) {
    const drawn = fill(Buffer.alloc(6)).readUIntBE(0, 6);
    if (drawn < 2 ** 48 - (2 ** 48 % range)) return min + (drawn % range);
  }
}

const part = (result, _, offset, size) => fill(result, offset, size);
const web = crypto.webcrypto && Object.getPrototypeOf(crypto.webcrypto);
replace(crypto, "randomBytes", (result) => fill(result));
replace(crypto, "randomFill", part);
replace(crypto, "randomFillSync", part);
replace(crypto, "randomInt", integer);
replace(crypto, "randomUUID", uuid);
replace(web, "getRandomValues", (result) => fill(result));
replace(web, "randomUUID", uuid);
require("module").syncBuiltinESMExports();

// What is left of the pool is dropped before the process can become idle, so no snapshot has it.
const pool = new Uint32Array(256);
let left = 0, dropping = false;
Math.random = function random() {
  if (left === 0) left = fill(pool).length;
  if (!dropping) {
    dropping = true;
    process.nextTick(() => { left = 0; dropping = false; });
  }
  return ((pool[--left] >>> 5) * 2 ** 26 + (pool[--left] >>> 6)) / 2 ** 53;
};
