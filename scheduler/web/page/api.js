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
  constructor(status, detail, code) {
    super(detail);
    this.status = status; // 0: no answer
    this.code = code; // undefined: the answer is not skep-web's
    this.lasting = [400, 403, 404, 501].includes(status); // asking again soon will not help
  }
}

export const problemOf = (error) => (error instanceof Problem ? error : new Problem(0, "skep-web does not respond"));

async function request(path, options) {
  const headers = signedIn() ? { Authorization: `Bearer ${sessionStorage.getItem(TOKEN)}` } : {};
  const response = await fetch(path, { headers, cache: "no-store", ...options });
  if (response.ok) return response;
  const body = await response.json().catch(() => ({}));
  throw new Problem(response.status, body.detail ?? `HTTP status ${response.status}`, body.code);
}

const inTime = () => ({ signal: AbortSignal.timeout(ANSWER_MS) });
const extended = (path, parameters) => `${path}${path.includes("?") ? "&" : "?"}${new URLSearchParams(parameters)}`;

export const get = async (path) => (await request(path, inTime())).json();
export const getBlob = async (path) => (await request(path, {})).blob();
export const post = async (path, body) => (await request(path, { ...inTime(), method: "POST", body: JSON.stringify(body) })).json();

// All pages of a list, up to PAGES_MAX. more: there are others.
export async function getAll(path) {
  const items = [];
  let next = "";
  for (let pages = 0; pages < PAGES_MAX && next !== null; pages++) {
    const page = await get(extended(path, { limit: 1000, ...(next && { after: next }) }));
    items.push(...page.items);
    next = page.next;
  }
  return { items, more: next !== null };
}

// The same for a route below /api/v1/queries.
export async function getRows(path) {
  const { items, pages } = await get(path);
  for (let page = 1; page < Math.min(pages, PAGES_MAX); page++) items.push(...(await get(extended(path, { page, pages }))).items);
  return { items, more: pages > PAGES_MAX };
}

// At most the first bytes of a response of any size.
export async function getStart(path, bytes) {
  const reader = (await request(path, inTime())).body.getReader();
  const pieces = [];
  for (let size = 0, piece; size < bytes && !(piece = await reader.read()).done; size += piece.value.length) pieces.push(piece.value);
  reader.cancel();
  return new Blob(pieces).slice(0, bytes).arrayBuffer();
}

// A connection that broke without a word ends too.
async function read(reader) {
  const timer = setTimeout(() => reader.cancel(), SILENCE_MS);
  return reader.read().finally(() => clearTimeout(timer));
}

// Calls onEvent("open"), then onEvent(name, data) for each server-sent event, and returns when the stream ends.
export async function stream(path, signal, onEvent) {
  const reader = (await request(path, { signal })).body.pipeThrough(new TextDecoderStream()).getReader();
  onEvent("open");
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
