// Requests to skep-web (docs/reference/http-api.md). The token stays in this tab's sessionStorage, and is sent as
// a header; so streams are read by fetch, since EventSource can send none.

const TOKEN = "skep.token";
const ANSWER_MS = 20000;
const SILENCE_MS = 60000; // A stream that has nothing to say sends comments.
const PAGES_MAX = 20;

export const signedIn = () => sessionStorage.getItem(TOKEN) !== null;
export const signOut = () => sessionStorage.removeItem(TOKEN);

// False for a text that no header can carry.
export function signIn(token) {
  const fit = /^[!-~]{1,256}$/.test(token);
  if (fit) sessionStorage.setItem(TOKEN, token);
  return fit;
}

export class Problem extends Error {
  constructor(status, detail) {
    super(detail);
    this.status = status; // 0: no answer
  }
}

export const problemOf = (error) => (error instanceof Problem ? error : new Problem(0, "skep-web does not respond"));

async function request(path, signal) {
  const headers = { Authorization: `Bearer ${sessionStorage.getItem(TOKEN)}` };
  const response = await fetch(path, { headers, signal, cache: "no-store" });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Problem(response.status, body.detail ?? `HTTP status ${response.status}`);
}

export async function get(path) {
  return (await request(path, AbortSignal.timeout(ANSWER_MS))).json();
}

// All pages of a list whose path has no parameters.
export async function getAll(path) {
  const items = [];
  let next = "";
  for (let pages = 0; pages < PAGES_MAX && next !== null; pages++) {
    const page = await get(`${path}?limit=1000${next && `&after=${encodeURIComponent(next)}`}`);
    items.push(...page.items);
    next = page.next;
  }
  return { items, next };
}

// A connection that broke without a word ends too.
async function read(reader) {
  const timer = setTimeout(() => reader.cancel(), SILENCE_MS);
  return reader.read().finally(() => clearTimeout(timer));
}

// Calls onEvent(name, data) for each server-sent event, and returns when the stream ends.
export async function stream(path, signal, onEvent) {
  const reader = (await request(path, signal)).body.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  let name = "";
  for (let piece = await read(reader); !piece.done && !signal.aborted; piece = await read(reader)) {
    const lines = (rest + piece.value).split("\n");
    rest = lines.pop();
    for (const line of lines) {
      if (line.startsWith("event: ")) name = line.slice(7);
      else if (line.startsWith("data: ")) onEvent(name, JSON.parse(line.slice(6)));
    }
  }
}
