// How functions are doing: their rows joined with the leader's last 15 minutes, and the charts and
// the table of those.

import { chart, meter, sparkline } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { badge, functionLink, table } from "./parts.js";
import { api } from "./route.js";

const FAILING_SHARE = 0.05;
const FAILING_CALLS = 3; // in the last minute: fewer are no pattern
const UNUSED = { calls: 0, failures: 0, lately_calls: 0, lately_failures: 0, lately_ms: 1, trend: "" };

// The first that holds is a function's state. The worst come first.
const STATES = [
  ["does not start", "bad", (f) => f.used.start_fails],
  ["failing", "bad", (f) => f.used.lately_failures >= Math.max(FAILING_CALLS, FAILING_SHARE * f.used.lately_calls)],
  ["waiting", "warn", (f) => f.used.never_fits || f.used.no_room_ms > 0],
  ["at its limit", "warn", (f) => f.waiting > 0 && f.serving >= f.used.scale_max],
  ["dead letters", "warn", (f) => f.dead > 0],
  ["starting", "info", (f) => f.starting > 0 && f.serving === 0],
  ["healthy", "good", (f) => f.instances > 0],
  ["idle", "idle", () => true],
];

export const isFailing = STATES[1][2];

export function judged(row, used = UNUSED) {
  const f = { ...row, used, waiting: row.queued + (used.durable_waiting ?? 0) };
  f.rank = STATES.findIndex(([, , holds]) => holds(f));
  [f.state, f.tone] = STATES[f.rank];
  f.rate = (1000 * used.lately_calls) / used.lately_ms;
  f.failed = used.calls > 0 ? used.failures / used.calls : 0;
  return f;
}

export const usedRows = () => live.asked(api("recent/functions"), { all: true, everyMs: live.topic("functions").rows?.length > 1000 ? 30000 : 3000 });

// All functions that the token sees; null until they are known.
export function functions() {
  const used = new Map((usedRows().data?.items ?? []).map((row) => [row.name, row]));
  return live.topic("functions").rows?.map((row) => judged(row, used.get(row.name))) ?? null;
}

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
    { title: "Calls, 15 min", class: "wide",
      cell: (f) => f.used.calls > 0 && sparkline(f.used.trend.split(" ").map(Number), f.tone === "bad" ? "bad" : "good") },
    { title: "Calls/s", sort: "calls", class: "number", cell: (f) => or(f.rate, format.number) },
    { title: "Failed", sort: "failed", class: "number",
      cell: (f) => or(f.failed, (share) => h("span", { class: share >= FAILING_SHARE && "bad toned" }, format.percent(share))) },
    { title: "p50", sort: "p50", class: "number wide", cell: (f) => or(f.used.p50_us, format.duration) },
    { title: "p99", sort: "p99", class: "number wide", cell: (f) => or(f.used.p99_us, format.duration) },
    { title: "Instances", sort: "instances", class: "wide", cell: instances },
    { title: "Queued", sort: "queued", class: "number wide", cell: (f) => or(f.waiting, (n) => h("b.warn.toned", format.count(n))) },
  ];
  return table("Functions", sortable ? columns : columns.map((c) => ({ ...c, sort: null })), rows, (f) => f.name);
}

// ---- The steps of /api/v1/recent ----

export const recent = (name) => live.asked(api("recent", "", { function: name }));

// The newest step has only begun, so it is taken together with the one before.
function perSecond(steps, count) {
  return steps.map((step, i) => {
    const taken = i === steps.length - 1 ? steps.slice(-2) : [step];
    return (1000 * taken.reduce((all, s) => all + count(s), 0)) / format.sum(taken, "span_ms");
  });
}

const timesOf = (steps) => steps.map((step) => step.time_ms);

export function callsTile(steps) {
  const calls = format.sum(steps, "calls");
  const note = calls === 0 ? "none in 15 min" : `${format.percent(1 - format.sum(steps, "failures") / calls)} ok in 15 min`;
  return ["Calls", format.number(perSecond(steps, (s) => s.calls).at(-1)), "per second", note];
}

export function durationTile(steps) {
  const whole = steps.slice(0, -1).findLast((step) => step.p50_us > 0);
  const step = whole ?? steps.at(-1);
  if (step.p50_us === 0) return ["Duration", format.NOTHING, "", "no finished calls"];
  return ["Duration", format.duration(step.p50_us), "median", `p99 ${format.duration(step.p99_us)}`];
}

export function callsChart(steps) {
  return chart({ title: "Calls per second", times: timesOf(steps), series: [
    { name: "ok", tone: "good", values: perSecond(steps, (s) => s.calls - s.failures) },
    { name: "failed", tone: "bad", values: perSecond(steps, (s) => s.failures) },
  ] });
}

export const durationChart = (steps) => percentileChart("Duration", steps, "p50_us", "p99_us");

function percentileChart(title, steps, median, p99) {
  // Until a call has ended in the newest step, the one before speaks for it.
  const values = (field) => steps.map((step, i) => step[field] || (i === steps.length - 1 && steps[i - 1][field]) || null);
  return chart({ title, times: timesOf(steps), format: format.duration, least: 1000, low: true, series: [
    { name: "p99", tone: "info", values: values(p99) },
    { name: "median", tone: "good", values: values(median) },
  ] });
}

// The HTTP requests of a web function.
export function requestsChart(steps) {
  const series = [["2xx", "good"], ["3xx", "info"], ["4xx", "warn"], ["5xx", "bad"]];
  return chart({ title: "HTTP requests per second", times: timesOf(steps),
    series: series.map(([name, tone]) => ({ name, tone, values: perSecond(steps, (s) => s[`http_${name}`]) })) });
}

export function latencyChart(steps) {
  return percentileChart("HTTP latency", steps, "http_p50_us", "http_p99_us");
}

export function queueChart(steps) {
  return chart({ title: "Queue and instances", times: timesOf(steps), least: 2, low: true, series: [
    { name: "waiting", tone: "warn", values: steps.map((step) => step.queued) },
    { name: "instances", tone: "info", values: steps.map((step) => step.instances) },
  ] });
}
