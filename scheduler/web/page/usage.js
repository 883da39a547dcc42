// How functions are doing: their rows joined with the leader's last 15 minutes, and the table of those.

import { meter, sparkline } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { badge, functionLink, quiet, table } from "./parts.js";
import { api } from "./route.js";

const UNUSED = { calls: 0, failures: 0, lately_calls: 0, lately_ms: 1, trend: "" };

// The leader's words for a function's health, the worst first: [health, text, tone]. The last row stands for any other word.
const HEALTHS = [
  ["start_fails", "does not start", "bad"],
  ["calls_fail", "failing", "bad"],
  ["crash_loop", "crashing", "bad"],
  ["waiting", "waiting", "warn"],
  ["at_limit", "at its limit", "warn"],
  ["dead_letters", "dead letters", "warn"],
  ["starting", "starting", "info"],
  ["healthy", "healthy", "good"],
  ["idle", "idle", "idle"],
  [null, "unknown", "idle"],
];

// Of a function or an application.
export function healthOf(row) {
  const rank = HEALTHS.findIndex(([health]) => health === row.health || health === null);
  const [, state, tone] = HEALTHS[rank];
  return { rank, state, tone };
}

export function joined(row, used = UNUSED) {
  const f = { ...row, ...healthOf(row), used, waiting: row.queued + (used.durable_waiting ?? 0) };
  f.rate = (1000 * used.lately_calls) / used.lately_ms;
  f.failed = used.calls > 0 ? used.failures / used.calls : 0;
  return f;
}

export const usedRows = () => live.asked(api("recent/functions"),
  { all: "skep function list", everyMs: live.topic("functions").rows?.length > 1000 ? 30000 : 3000 });

export function withUse(rows) {
  const used = new Map((usedRows().data?.items ?? []).map((row) => [row.name, row]));
  return rows?.map((row) => joined(row, used.get(row.name))) ?? null;
}

// All functions that the token sees; null until they are known.
export const functions = () => withUse(live.topic("functions").rows);

const byName = (a, b) => (a.name < b.name ? -1 : 1);
const ORDERS = new Map([
  ["name", () => 0],
  ["calls", (f) => f.rate],
  ["failed", (f) => f.failed],
  ["p50", (f) => f.used.p50_us ?? 0],
  ["p99", (f) => f.used.p99_us ?? 0],
  ["instances", (f) => f.instances],
  ["queued", (f) => f.waiting],
]);

// The largest first; without an order the worst first, so that rows stay where they are while all is well.
export function sorted(all, order) {
  const size = ORDERS.get(order) ?? ((f) => -f.rank);
  return all.toSorted((a, b) => size(b) - size(a) || byName(a, b));
}

export function functionTable(rows, { sortable = false } = {}) {
  const or = (value, text) => (value ? text(value) : h("span.quiet", format.NOTHING));
  const instances = (f) => {
    const most = Math.max(f.used.scale_max ?? 0, f.instances, 1);
    return h("span.gauge", meter([f.serving / most, "good"], [f.starting / most, "warn"]),
      h("span", format.count(f.instances), f.used.scale_max > 0 && h("small", `/${f.used.scale_max}`)));
  };
  const columns = [
    { title: "Function", sort: "name", cell: (f) => [functionLink(f.name), h("small.wide", ` ${f.runtime}`)] },
    { title: "State", cell: (f) => badge(f.tone, f.state) },
    { title: "Calls", class: "wide",
      cell: (f) => f.used.calls > 0 && sparkline(f.used.trend.split(" ").map(Number), f.tone === "bad" ? "bad" : "good") },
    { title: "Calls/s", sort: "calls", class: "number", cell: (f) => or(f.rate, format.number) },
    { title: "Failed", sort: "failed", class: "number",
      cell: (f) => or(f.failed, (share) => h("span", { class: f.health === "calls_fail" && "bad toned" }, format.percent(share))) },
    { title: "p50", sort: "p50", class: "number wide", cell: (f) => or(f.used.p50_us, format.duration) },
    { title: "p99", sort: "p99", class: "number wide", cell: (f) => or(f.used.p99_us, format.duration) },
    { title: "Instances", sort: "instances", class: "wide", cell: instances },
    { title: "Queued", sort: "queued", class: "number wide", cell: (f) => or(f.waiting, (n) => h("b.warn.toned", format.count(n))) },
  ];
  return [
    table("Functions", sortable ? columns : columns.map((c) => ({ ...c, sort: null })), rows, (f) => f.name),
    quiet(h("small", "Calls/s covers the last minute. The other figures of calls cover the last 15 minutes.")),
  ];
}
