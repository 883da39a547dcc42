// What the page knows of the cluster, and how it stays true:
//
//   topic(name)   rows that the one event stream keeps current
//   asked(path)   an answer that is asked for again every few seconds
//   log(...)      a log, followed
//
// The last two go on for as long as each drawing of the page uses them. Nothing goes on while the
// tab is hidden; while it is paused, only what was never loaded is fetched.

import * as api from "./api.js";
import { api as path } from "./route.js";

const KEYS = {
  functions: (row) => row.name,
  nodes: (row) => row.name,
  cluster: (row) => row.name,
  alerts: (row) => row.alert || row.kind,
  why: (row) => `${row.subject} ${row.decision}`,
};
const PAGED = ["functions", "nodes"];
const ASK_MS = 3000;
const ASK_LARGE_MS = 10000;
const RETRY_MS_MAX = 10000;
const LOG_LINES_MAX = 500;
const LOG_NOTES_MAX = 5;

// problem: why the stream does not run. refusal: why the last token was not taken.
export const state = { paused: false, connected: false, problem: "", refusal: "" };

let topics = {};
let answers = new Map();
let followed = null;
let events = null; // ends the stream
let retry = { at: 0, ms: 0 };
let drawing = 0;
let changed = () => {};

const running = () => api.signedIn() && !state.paused && !document.hidden;

export function signOut(refusal = "") {
  api.signOut();
  forget();
  state.refusal = refusal;
}

// Drops all that was read with the last token.
export function forget() {
  closeEvents();
  followed?.stop.abort();
  [topics, answers, followed] = [{}, new Map(), null];
  retry = { at: 0, ms: 0 };
  Object.assign(state, { paused: false, problem: "", refusal: "" });
  changed();
}

function noted(error) {
  const problem = api.problemOf(error);
  if (problem.status === 401) signOut(problem.message);
  return problem;
}

// ---- Topics ----

// rows is null until they are known; denied says that they will not be.
export function topic(name) {
  const { rows, code, large } = topics[name] ?? {};
  const denied = code === "DENIED";
  if (large && !denied) {
    const { data } = asked(path(name), { everyMs: ASK_LARGE_MS, all: PAGED.includes(name) });
    if (data) return { rows: data.items, denied };
  }
  return { rows: rows && !denied ? [...rows.values()] : null, denied };
}

export const leaderless = () => Object.values(topics).some(({ code }) => code === "UNAVAILABLE");

function takeEvent(name, event) {
  if (!Object.hasOwn(KEYS, name)) return;
  Object.assign(state, { connected: true, problem: "" });
  retry.ms = 0;
  const known = (topics[name] ??= {});
  known.code = event.code;
  if (event.code === "OK") known.large = event.more;
  if (event.code === "OK" && !event.more) {
    if (event.reset || !known.rows) known.rows = new Map();
    for (const key of event.gone) known.rows.delete(key);
    for (const row of event.put) known.rows.set(KEYS[name](row), row);
  }
  changed();
}

function closeEvents() {
  events?.abort();
  events = null;
  state.connected = false;
}

async function openEvents() {
  const own = (events = new AbortController());
  let problem = "the event stream was closed";
  try {
    await api.stream(path("events", "", { topics: Object.keys(KEYS).join() }), own.signal, takeEvent);
  } catch (error) {
    if (!own.signal.aborted) problem = noted(error).message;
  }
  if (events !== own) return;
  closeEvents();
  // The first end is no news: the stream is back before anybody has read of it.
  state.problem = retry.ms > 0 ? problem : "";
  retry = { at: Date.now() + retry.ms, ms: Math.min(2 * retry.ms + 1000, RETRY_MS_MAX) };
  changed();
}

// ---- Answers ----

// {data, problem}: both are undefined at first. Old data stays while the cluster does not answer.
export function asked(address, { everyMs = ASK_MS, all = false } = {}) {
  if (!answers.has(address)) answers.set(address, { due: 0 });
  return Object.assign(answers.get(address), { drawing, everyMs, all });
}

// Why what is shown may be out of date; "" when it is not.
export function doubt() {
  const failed = [...answers.values()].find((answer) => answer.data && answer.problem);
  return state.problem || (leaderless() ? "the cluster has no leader" : (failed?.problem.message ?? ""));
}

async function ask(address, answer) {
  answer.due = Infinity;
  try {
    answer.data = await (answer.all ? api.getAll : api.get)(address);
    answer.problem = undefined;
  } catch (error) {
    if (answers.get(address) !== answer) return;
    answer.problem = noted(error);
    if ([400, 403, 404].includes(answer.problem.status)) answer.data = undefined;
  }
  // Each refusal is counted in the audit log, so it is not asked for again.
  answer.due = answer.problem?.status === 403 ? Infinity : Date.now() + answer.everyMs;
  changed();
}

// ---- A log ----

// {lines, notes, problem, open}. address(parameters) returns the path of the log. A stream that has
// ended begins anew when `version`, any text, changes.
export function log(address, version) {
  const name = address({});
  if (followed?.name !== name) {
    followed?.stop.abort();
    followed = { name, address, lines: [], notes: [], stop: new AbortController(), count: 0, due: 0 };
  }
  if (!followed.open && followed.begunAt !== version) followed.due = 0;
  return Object.assign(followed, { drawing, version });
}

function takeNote(own, { message, instance }) {
  const note = message ?? `Some lines of instance ${instance} are no longer available.`;
  own.notes = [...own.notes.filter((old) => old !== note), note].slice(-LOG_NOTES_MAX);
}

function takeLine(own, seen, line) {
  if (!seen.has(line.instance)) own.lines = own.lines.filter((old) => old.instance !== line.instance);
  seen.add(line.instance);
  const time = line.time ?? ""; // The oldest lines of a log may have none.
  const place = own.lines.findLastIndex((old) => old.time <= time) + 1;
  own.lines.splice(place, 0, { ...line, time, number: own.count++ });
  if (own.lines.length > LOG_LINES_MAX) own.lines.shift();
}

async function follow(own) {
  own.stop.abort();
  const stop = (own.stop = new AbortController());
  const seen = new Set();
  const address = own.address({ follow: running(), tail_lines: LOG_LINES_MAX });
  Object.assign(own, { due: Infinity, open: running(), begun: true, begunAt: own.version, notes: [], problem: undefined });
  let lost = true;
  try {
    await api.stream(address, stop.signal, (name, data) => {
      if (name === "line") takeLine(own, seen, data);
      if (name === "missed") takeNote(own, data);
      if (name === "end") lost = !["OK", "NOT_FOUND"].includes(data.code);
      changed();
    });
  } catch (error) {
    if (stop.signal.aborted) return;
    own.problem = noted(error);
    lost = ![400, 403, 404].includes(own.problem.status);
  }
  if (stop.signal.aborted) return;
  own.open = false;
  if (lost) own.due = Date.now() + ASK_MS;
  changed();
}

// ---- Going on ----

function tend() {
  if (!api.signedIn() || document.hidden) return;
  const now = Date.now();
  if (running() && !events && now >= retry.at) openEvents();
  for (const [address, answer] of answers) {
    if (answer.drawing !== drawing) answers.delete(address);
    else if (running() ? now >= answer.due : answer.due === 0) ask(address, answer);
  }
  if (followed && followed.drawing !== drawing) {
    followed.stop.abort();
    followed = null;
  }
  if (followed && (running() ? now >= followed.due : !followed.begun)) follow(followed);
}

function rest() {
  closeEvents();
  if (followed) {
    followed.stop.abort();
    Object.assign(followed, { open: false, due: 0 });
  }
}

export function pause(paused) {
  state.paused = paused;
  rest();
  changed();
}

// Runs what draws the page, then fetches what that has asked for.
export function drawn(draw) {
  drawing++;
  draw();
  tend();
}

// onChange is called whenever the page would look different, and each second for the ages.
export function start(onChange) {
  changed = onChange;
  document.addEventListener("visibilitychange", () => {
    rest();
    changed();
  });
  setInterval(() => running() && changed(), 1000);
}
