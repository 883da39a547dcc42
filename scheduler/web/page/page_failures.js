// Failed calls and failed attempts of durable invocations, grouped by error, newest first. Each leads to its log.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";
import * as view from "./view.js";

const FUNCTIONS_OFFERED = 8;

export const failureCode = (c) => (c.http_status > 0 ? `HTTP ${c.http_status}` : c.code);

function call(c) {
  if (!c.invocation) return h("span.quiet", c.code === "LIMIT" ? `${format.count(c.count)} refused` : format.plural(c.count, "call"));
  return [parts.invocationLink(c.invocation, { attempt: c.durable && c.attempt }), c.durable && h("small", ` attempt ${c.attempt}`)];
}

// Errors that differ only in their numbers or after their first line are the same.
const errorOf = (c) => `errors ${c.function} ${c.revision} ${failureCode(c)} ${c.message.split("\n", 1)[0].replace(/\d+/g, "0")}`;

// The newest failure of each error, which carries its group, and behind it the others if the user has opened that.
function grouped(failures) {
  const groups = new Map();
  for (const c of failures) groups.set(errorOf(c), [...(groups.get(errorOf(c)) ?? []), c]);
  return [...groups].flatMap(([key, group]) => [{ ...group[0], key, group }, ...(view.get(key) ? group.slice(1) : [])]);
}

function times({ key, group }) {
  if (!group) return null;
  const text = format.plural(format.sum(group, "count"), "time");
  const open = view.get(key) ?? false;
  return group.length === 1 ? text : h("button.link", { type: "button", "aria-expanded": String(open), onclick: () => view.set(key, !open) }, text);
}

// of: {function} or {namespace}.
export function failuresCard(of) {
  const answer = live.asked(route.api("failures", "", { ...of, limit: parts.ROWS }));
  const rows = answer.data?.items;
  return h("div.card", { key: "failures" },
    !rows && parts.missing(answer, "function.read"),
    rows?.length === 0 && parts.quiet("No call has failed lately."),
    rows?.length > 0 && parts.table("Failed calls", [
      { title: "Time", cell: (c) => parts.moment(c.time_ms) },
      { title: "Invocation", cell: call },
      !of.function && { title: "Function", cell: (c) => parts.functionLink(c.function) },
      { title: "Error", class: "text", cell: (c) => [h("span.bad.toned", failureCode(c)), " ", cut(c.message, { characters: 120 })] },
      { title: "Failed", class: "whole", cell: times },
      { title: "Revision", class: "wide", cell: (c) => parts.revision(c.revision) },
      { title: "Duration", class: "number wide", cell: (c) => (c.instance ? format.duration(c.duration_us) : format.NOTHING) },
    ].filter(Boolean), grouped(rows), (c) => c.key ?? `${c.invocation || c.function + c.time_ms} ${c.attempt}`));
}

export function failureList({ filters, functions }) {
  const worst = (functions ?? []).filter((f) => f.used.failures > 0).sort((a, b) => b.used.failures - a.used.failures).slice(0, FUNCTIONS_OFFERED);
  return [
    parts.heading("Failed calls", { below: "The latest failures of calls and of durable attempts, by error. Open one to read its log." }),
    parts.toolbar(parts.chips("function", [["", "all"], ...worst.map((f) => [f.name, f.name])]), parts.field("function", "Function name", { whole: true })),
    failuresCard(filters.function ? { function: filters.function } : { namespace: route.namespace() }),
  ];
}
