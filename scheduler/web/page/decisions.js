// The leader's decisions, as `skep why` lists them.

import { h } from "./dom.js";
import { plain } from "./escapes.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

// A sandbox that its owner has closed, or that has used up its timeout or its idle time.
const SANDBOX_END = /^(?:instance|attempt) [^:]* ended(?: with TIMEOUT)?: (?:the invocation has finished|its timeout has passed|it was idle for \S+ \(sandbox\.idle\))$/;
const TONES = [
  ["idle", SANDBOX_END],
  ["bad", /^lost|^dead|failed|did not start|ended with|breach|^instance .* ended|never fits|^cannot/],
  ["warn", /^no node fits|^connection closed|does not fit|gives way|is preempted|is evicted|waits|^back to|held|clock/],
  ["good", /^start an|^registered|^adopted|^waited for/],
];

export const toneOf = (row) => (row.fits || row.rule ? "warn" : (TONES.find(([, words]) => words.test(row.decision))?.[0] ?? "idle"));

// The newest first. Rows of one millisecond keep the leader's order, turned round.
export const newestFirst = (rows) => rows.toReversed().sort((a, b) => b.time_ms - a.time_ms);

// Keeps the first `most` rows of each function, node or other subject, so that none hides the others.
export function varied(rows, most) {
  const counts = new Map();
  return rows.filter((row) => {
    const about = row.function || row.subject;
    return counts.set(about, (counts.get(about) ?? 0) + 1).get(about) <= most;
  });
}

// The sentence of a delayed invocation ends with its start in UTC.
const sentence = (row) => plain(row.decision).replace(/(?<=^waits for its start time \([a-z, ]+\): )\S+Z$/, (utc) => format.date(Date.parse(utc)));

export function decisions(rows, characters = 160) {
  if (rows.length === 0) return parts.quiet("No events since this leader was elected.");
  const linked = parts.linker();
  const functions = new Set((live.topic("functions").rows ?? []).map((f) => f.name));
  const subject = (name) => {
    if (/^v-\w{26}$/.test(name)) return parts.invocationLink(name);
    return functions.has(name) ? parts.functionLink(name) : h("b", linked(name));
  };
  return h("ol.decisions", rows.map((row) => h("li", { key: `${row.subject} ${row.decision}`, class: toneOf(row) },
    parts.moment(row.time_ms),
    h("i.dot"),
    h("p", subject(row.subject), " ", cut(sentence(row), { characters: row.rule ? Infinity : characters, draw: linked }),
      row.times > 1 && h("span.quiet", ` · ${format.count(row.times)} times since ${format.moment(row.first_ms)}`)))));
}

// The card of `skep why SUBJECT`.
export function whyCard(subject, most = 7) {
  const answer = live.asked(route.api("why", "", { subject, limit: 30 }));
  const rows = answer.data?.items ?? [];
  // What keeps an instance from a place is one explanation, and is read from its beginning.
  const shown = [...rows.filter((row) => row.kind), ...newestFirst(rows.filter((row) => !row.kind)).slice(0, most)];
  return parts.card("Why", h("a.aside", { href: route.to("events", "", { subject }) }, "all events"),
    answer.data ? decisions(shown) : parts.missing(answer, "function.read"));
}
