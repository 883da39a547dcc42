// The one log that the page follows. It is followed for as long as each drawing of the page uses it.

import * as api from "./api.js";
import * as view from "./view.js";

export const LINES_MAX = 500;
const NOTES_MAX = 5;
const RETRY_MS = 3000;

let followed = null;

// {lines, notes, problem, open, answered}, with the latest LINES_MAX lines. name says which log
// it is, and address(follow) returns its path. A stream that has ended restarts when `version` changes.
export function log(name, address, version) {
  if (followed?.name !== name) {
    forget();
    followed = { name, address, lines: [], notes: [], stop: new AbortController(), count: 0, due: 0 };
  }
  if (!followed.open && followed.begunAt !== version) followed.due = 0;
  return Object.assign(followed, { used: true, version });
}

function takeNote(own, { message, instance }) {
  const note = message ?? `Some lines of instance ${instance} are no longer available.`;
  own.notes = [...own.notes.filter((old) => old !== note), note].slice(-NOTES_MAX);
}

function takeLine(own, seen, line) {
  if (!seen.has(line.instance)) own.lines = own.lines.filter((old) => old.instance !== line.instance);
  seen.add(line.instance);
  // A progress bar: text after a carriage return replaces the text before it.
  const redrawn = own.lines.findLast((old) => old.end && old.instance === line.instance);
  const text = line.text.split("\r").findLast(Boolean) ?? redrawn?.text ?? "";
  if (redrawn) return Object.assign(redrawn, { text, end: line.end });
  const time = line.time ?? ""; // The oldest lines of a log may have none.
  const place = own.lines.findLastIndex((old) => old.time <= time) + 1;
  own.lines.splice(place, 0, { ...line, text, time, number: own.count++ });
  if (own.lines.length > LINES_MAX) own.lines.shift();
}

async function follow(own, running, noted) {
  own.stop.abort();
  const stop = (own.stop = new AbortController());
  const seen = new Set();
  Object.assign(own, { due: Infinity, open: running, begun: true, begunAt: own.version, notes: [], problem: undefined });
  let lost = true;
  try {
    await api.stream(own.address(running), stop.signal, (name, data) => {
      own.answered = true;
      if (name === "line") takeLine(own, seen, data);
      if (name === "missed") takeNote(own, data);
      if (name === "end") lost = !["OK", "NOT_FOUND"].includes(data.code);
      if (name === "end" && lost) takeNote(own, { message: `The log may be incomplete: ${data.message || data.code}` });
      view.changed();
    });
  } catch (error) {
    if (stop.signal.aborted) return;
    own.problem = noted(error);
    lost = !own.problem.lasting;
  }
  if (stop.signal.aborted) return;
  own.open = false;
  if (lost) own.due = Date.now() + RETRY_MS;
  view.changed();
}

// After each drawing. running: updates are not paused. noted(error) returns the error as a Problem.
export function tend(running, noted) {
  if (!followed?.used) return forget();
  followed.used = false;
  if (running ? Date.now() >= followed.due : !followed.begun) follow(followed, running, noted);
}

export function rest() {
  followed?.stop.abort();
  if (followed) Object.assign(followed, { open: false, due: 0 });
}

export function forget() {
  followed?.stop.abort();
  followed = null;
}
