// What the page knows of the cluster, and how it stays true:
//
//   topic(name)   rows that the one event stream keeps current
//   asked(path)   an answer that is asked for again every few seconds
//
// An answer is kept for as long as each drawing of the page uses it. Nothing goes on while the tab is
// hidden; while it is paused, only what was never loaded is fetched. The same holds for the log
// (log_stream.js) and the status (status.js).

import * as api from "./api.js";
import * as log from "./log_stream.js";
import { api as path } from "./route.js";
import * as status from "./status.js";
import * as view from "./view.js";

const KEYS = {
  functions: (row) => row.name,
  nodes: (row) => row.name,
  cluster: (row) => row.name,
  alerts: (row) => row.alert || row.kind,
};
const PAGED = { functions: "skep function list", nodes: "skep node list" };
const ASK_MS = 3000;
const ASK_LARGE_MS = 10000;
const RETRY_MS_MAX = 10000;
// Over HTTP/1.1 a browser opens six connections. The events, a log and the status need one each.
const ASKING_MAX = 3;

// problem: why the stream does not run. refusal: why the last token was not taken.
export const state = { paused: false, connected: false, problem: "", refusal: "" };

let topics = {};
let answers = new Map();
let events = null; // ends the stream
let retry = { at: 0, ms: 0 };
let drawing = 0;
let asking = 0;

const running = () => api.signedIn() && !state.paused && !document.hidden;

export function signOut(refusal = "") {
  api.signOut();
  forget();
  state.refusal = refusal;
}

// Drops all that was read with the last token.
function forget() {
  closeEvents();
  log.forget();
  view.clear();
  status.askSoon();
  [topics, answers] = [{}, new Map()];
  retry = { at: 0, ms: 0 };
  Object.assign(state, { paused: false, problem: "", refusal: "" });
  view.changed();
}

// Returns the error as a Problem, and signs out if the token was refused.
export function noted(error) {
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
    const { data } = asked(path(name), { everyMs: ASK_LARGE_MS, all: PAGED[name] });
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
  view.changed();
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
  view.changed();
}

// ---- Answers ----

// {data, problem}: both are undefined at first. Old data stays while the cluster does not answer.
// all: fetch every page; it is the command that lists all rows, for when they are too many. load(address): fetch in another way.
export function asked(address, { everyMs = ASK_MS, all = "", load = all ? api.getAll : api.get } = {}) {
  if (!answers.has(address)) answers.set(address, { askedAt: 0, stale: true });
  const answer = answers.get(address);
  return Object.assign(answer, { everyMs: answer.drawing === drawing ? Math.min(everyMs, answer.everyMs) : everyMs, drawing, all, load });
}

// The answer to one of the leader's queries.
export const queried = (query, parameters, options) => asked(path("queries", query, parameters), { load: api.getRows, ...options });

// The lists of this drawing that have more rows than were read: [command, rows read], once for each command.
export const incomplete = () => [...new Map([...answers.values()]
  .filter((answer) => answer.drawing === drawing && answer.all && answer.data?.more).map(({ all, data }) => [all, data.items.length]))];

// Asks again for all that is shown: an action has changed it.
export function refresh() {
  for (const answer of answers.values()) answer.stale = true;
  view.changed();
}

// Why what is shown may be out of date; "" when it is not.
export function doubt() {
  const failed = [...answers.values()].find((answer) => answer.data && answer.problem);
  return state.problem || (leaderless() ? "the cluster has no leader" : (failed?.problem.message ?? ""));
}

async function ask(address, answer) {
  asking++;
  Object.assign(answer, { busy: true, stale: false });
  try {
    answer.data = await answer.load(address);
    answer.problem = undefined;
  } catch (error) {
    if (answers.get(address) === answer) answer.problem = noted(error);
    if (answer.problem?.lasting) answer.data = undefined;
  }
  asking--;
  Object.assign(answer, { busy: false, askedAt: Date.now() });
  view.changed();
  askDue();
}

// Each refusal is counted in the audit log, so it is not asked for again.
function isDue({ busy, stale, problem, askedAt, everyMs }) {
  const waitMs = problem?.status === 403 ? Infinity : problem && !problem.lasting ? Math.min(everyMs, ASK_MS) : everyMs;
  return !busy && (stale || (running() && Date.now() >= askedAt + waitMs));
}

// What has waited longest goes first.
function askDue() {
  if (!api.signedIn() || document.hidden) return;
  const due = [...answers].filter(([, answer]) => isDue(answer)).sort(([, a], [, b]) => a.askedAt - b.askedAt);
  for (const [address, answer] of due.slice(0, ASKING_MAX - asking)) ask(address, answer);
}

// ---- Going on ----

function onLeaderFound() {
  retry = { at: 0, ms: 0 };
  refresh();
}

function tend() {
  if (document.hidden) return;
  status.tend(running(), onLeaderFound);
  if (!api.signedIn()) return;
  if (running() && !events && Date.now() >= retry.at) openEvents();
  for (const [address, answer] of answers) {
    if (answer.drawing !== drawing) answers.delete(address);
  }
  askDue();
  log.tend(running(), noted);
}

function rest() {
  closeEvents();
  log.rest();
}

export function pause(paused) {
  state.paused = paused;
  rest();
  view.changed();
}

// Runs what draws the page, then fetches what that has asked for.
export function drawn(draw) {
  drawing++;
  draw();
  tend();
}

// The page is also drawn each second, for the ages.
export function start() {
  document.addEventListener("visibilitychange", () => {
    rest();
    view.changed();
  });
  setInterval(() => running() && view.changed(), 1000);
}
