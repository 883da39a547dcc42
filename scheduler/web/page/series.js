// The steps of /api/v1/recent over the chosen time range: their tiles and charts. A step of which the
// leader knows nothing is a gap.

import { chart } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const MINUTE = 60000;
const RANGES = [["", "15 min", 15 * MINUTE], ["1h", "1 h", 60 * MINUTE], ["6h", "6 h", 360 * MINUTE], ["24h", "24 h", 1440 * MINUTE],
  ["7d", "7 days", 10080 * MINUTE]];

export function range() {
  const [value, text, ms] = RANGES.find(([key]) => key === route.current().filters.range) ?? RANGES[0];
  return { text, ms, chosen: value !== "" };
}

export const rangeChips = () => parts.chips("range", RANGES.map(([value, text]) => [value, text]));

// of: {function}, {node} or {namespace}.
export function recent(of = { namespace: route.namespace() }) {
  const address = route.api("recent", "", { ...of, range_ms: range().ms });
  return live.asked(address, { everyMs: range().chosen ? 15000 : 3000 });
}

const isKnown = (step) => step.seen_ms > 0;
export const total = (steps, field) => format.sum(steps.filter(isKnown), field);

// The newest step has only begun, so it is taken together with the one before.
function valuesOf(steps, value) {
  return steps.map((step, i) => {
    const taken = (i === steps.length - 1 ? steps.slice(-2) : [step]).filter(isKnown);
    return taken.length > 0 ? value(taken) : null;
  });
}

const rate = (count) => (taken) => (1000 * taken.reduce((all, step) => all + (count(step) ?? 0), 0)) / format.sum(taken, "seen_ms");
const latest = (field) => (taken) => taken.at(-1)[field] ?? null;
const latestCall = (field) => (taken) => taken.findLast((step) => step[field] > 0)?.[field] ?? null;

// series: [name, tone, value(steps)].
function chartOf(title, steps, options, ...series) {
  return chart({
    title, over: range().text, times: steps.map((step) => step.time_ms), known: valuesOf(steps, () => true), ...options,
    series: series.map(([name, tone, value]) => ({ name, tone, values: valuesOf(steps, value) })),
  });
}

// ---- Tiles. Each names its window. ----

export function callsTile(steps) {
  const calls = total(steps, "calls");
  const failures = total(steps, "failures");
  const failed = h("span.bad.toned", `${format.count(failures)} failed (${format.percent(failures / calls)})`);
  return ["Calls", format.count(calls), `in ${range().text}`, failures > 0 ? failed : calls > 0 && "none failed"];
}

// The last step has the percentiles of the whole range.
export function durationTile(steps) {
  const { range_p50_us: median, range_p99_us: p99 } = steps.at(-1) ?? {};
  if (!median) return ["Duration", format.NOTHING, "", median === 0 && `no finished calls in ${range().text}`];
  return ["Duration", format.duration(median), "median", `p99 ${format.duration(p99)}, in ${range().text}`];
}

// ---- Charts ----

export const callsChart = (steps) => chartOf("Calls per second", steps, { least: 0.1 },
  ["ok", "good", rate((step) => step.calls - step.failures)], ["failed", "bad", rate((step) => step.failures)]);

const percentileChart = (title, steps, prefix) => chartOf(title, steps, { format: format.duration, least: 1000, low: true },
  ["p99", "info", latestCall(`${prefix}p99_us`)], ["median", "good", latestCall(`${prefix}p50_us`)]);

export const durationChart = (steps) => percentileChart("Duration", steps, "");

// The HTTP requests of a web function.
export function httpCharts(steps) {
  const classes = [["2xx", "good"], ["3xx", "info"], ["4xx", "warn"], ["5xx", "bad"]];
  return [
    chartOf("HTTP requests per second", steps, { least: 0.1 }, ...classes.map(([name, tone]) => [name, tone, rate((step) => step[`http_${name}`])])),
    percentileChart("HTTP latency", steps, "http_"),
  ];
}

export const queueChart = (steps) => chartOf("Queue and instances", steps, { least: 2, low: true },
  ["waiting", "warn", latest("queued")], ["instances", "info", latest("instances")]);

// A card for each resource. gpus: show them although none was reserved in the range.
export function resourceCharts(steps, gpus = false) {
  const cores = { format: (millis) => format.number(millis / 1000), least: 100, low: true };
  const bytes = { format: format.bytes, least: 1 << 20, binary: true, low: true };
  const against = (title, options, used, reserved) => chartOf(title, steps, options, ["used", "good", latest(used)], ["reserved", "limit", latest(reserved)]);
  const charts = [
    against("CPUs", cores, "cpu_used_millis", "cpu_reserved_millis"),
    against("Memory", bytes, "memory_used_bytes", "memory_reserved_bytes"),
    ...(gpus || total(steps, "gpu_reserved_millis") > 0 ? [
      against("GPUs", cores, "gpu_busy_millis", "gpu_reserved_millis"),
      chartOf("GPU memory", steps, bytes, ["used", "good", latest("gpu_memory_used_bytes")]),
    ] : []),
  ];
  return h("section.pairs", { "aria-label": "Resources" }, charts.map((drawn) => h("div.card", drawn)));
}
