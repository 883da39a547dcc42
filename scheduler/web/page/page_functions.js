// All functions, and one: is it well, how long it takes, its log, why it is where it is.

import { meter } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { logCard } from "./log_card.js";
import { needList } from "./needs.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import * as usage from "./usage.js";

const INSTANCES_SHOWN = 50;
const ORIGINS = [["cold", "cold"], ["restored", "from memory"], ["standby", "standby"]];
const FILTERS = [
  ["", "all", () => true],
  ["unwell", "unhealthy", (f) => f.tone === "bad" || f.tone === "warn"],
  ["running", "running", (f) => f.instances > 0],
  ["idle", "idle", (f) => f.state === "idle"],
];

export const matching = (functions, text = "") => functions.filter((f) => f.name.includes(text.toLowerCase()));

export function functionList({ filters, functions }) {
  if (!functions) return [parts.heading("Functions"), parts.missing(live.topic("functions"), "function.read")];
  const found = matching(functions, filters.q);
  const [, , chosen] = FILTERS.find(([value]) => value === filters.state) ?? FILTERS[0];
  const [rows, pager] = parts.paged(usage.sorted(found.filter(chosen), filters.sort));
  return [
    parts.heading("Functions"),
    parts.toolbar(parts.chips("state", FILTERS.map(([value, text, holds]) => [value, text, found.filter(holds).length]))),
    h("div.card", rows.length > 0 ? usage.functionTable(rows, { sortable: true }) : parts.quiet("No function matches.")),
    pager,
  ];
}

// ---- One ----

function startsCard(instances = []) {
  const medians = ORIGINS.map(([origin, text]) => {
    const took = instances.filter((i) => i.origin === origin && i.startup_us > 0).sort((a, b) => a.startup_us - b.startup_us);
    return { ...took[took.length >> 1], text, count: took.length };
  }).filter(({ count }) => count > 0);
  const longest = Math.max(...medians.map((m) => m.startup_us));
  return parts.card("Startup time", null,
    medians.length === 0 && parts.quiet("No instances are running."),
    medians.map((m) => h("div.start",
      h("div.bar", h("span", m.text), meter([m.startup_us / longest, "info"]), h("b", format.duration(m.startup_us))),
      h("small", [`median of ${format.plural(m.count, "instance")}`, m.origin_why].filter(Boolean).join(" · ")))));
}

function revisionsCard(name) {
  const answer = live.asked(route.functionApi(name, "revisions"), { everyMs: 10000 });
  const back = (r) => `skep function rollback ${name} --revision ${format.short(r.revision)}`;
  return parts.card("Revisions", null, !answer.data ? parts.missing(answer, "function.read") : parts.table("Revisions", [
    { title: "Revision", cell: (r) => h("span.mono", { title: r.revision }, format.short(r.revision)) },
    { title: "Deployed", cell: (r) => h("time", { title: format.date(r.time_ms) }, `${format.age(r.time_ms)} ago`) },
    { title: "Outcome", cell: (r) => (r.rolled_back ? "rolled back" : r.state) },
    { title: "State", class: "number", cell: (r) => (r.current ? parts.badge("good", "current") : parts.command(back(r), "roll back")) },
  ], answer.data.items.toSorted((a, b) => b.index - a.index), (r) => r.revision));
}

// where: a column that says whose the instance is, or where it runs.
export function instanceTable(instances, where) {
  if (instances.length === 0) return parts.quiet("No instances are running.");
  const tones = { ready: "good", starting: "info" };
  return [parts.table("Instances", [
    { title: "Instance", cell: (i) => h("span.mono", { title: i.instance }, parts.shortId(i.instance)) },
    where,
    { title: "State", cell: (i) => parts.badge(tones[i.state] ?? "idle", i.state) },
    { title: "Revision", class: "wide", cell: (i) => h("span.mono", format.short(i.revision)) },
    { title: "Busy", class: "number", cell: (i) => [i.running, h("small", `/${i.concurrency}`)] },
    { title: "Memory", class: "number wide", cell: (i) => format.bytes(i.memory_bytes) },
  ], instances.slice(0, INSTANCES_SHOWN), (i) => i.instance),
  instances.length > INSTANCES_SHOWN && parts.quiet(`These are the first ${INSTANCES_SHOWN}; skep ps lists all.`)];
}

function settingsCard(f) {
  return parts.card("Settings", null, parts.facts([
    ["Runs", h("code", f.command || f.server || f.handler || "its image's entry point")],
    ["URL", /^https?:\/\//.test(f.url) ? h("a.inline", { href: f.url, target: "_blank", rel: "noopener noreferrer" }, f.url) : f.url],
    ["Login", f.web_login],
    ["Image", f.image],
    ["Instances", `${f.effective_min ?? f.scale_min} to ${f.effective_max ?? f.scale_max}, concurrency ${f.concurrency}`],
    ["Buffer", f.effective_buffer > 0 && format.plural(f.effective_buffer, "idle instance")],
    ["Overrides", f.scale_overrides],
    ["Queue", format.plural(f.queue_max, "call")],
    ["Retries", f.retries_max],
    ["GPUs", f.gpu_count > 0 && `${f.gpu_count} ${f.gpu_model}`],
    ["Isolation", f.isolation],
    ["Snapshot", f.snapshot],
    ["Data class", f.data_class],
    ["Egress", f.egress],
    ["Required labels", f.require],
    ["Environment", f.env_names],
    ["Schedules", f.schedule_list],
  ]));
}

export function oneFunction({ name, needs }) {
  const answer = live.asked(route.functionApi(name));
  const steps = usage.recent(name).data?.items;
  const instances = live.asked(route.functionApi(name, "instances")).data?.items;
  if (!answer.data) return [parts.heading(name, { back: "Functions" }), parts.missing(answer, "function.read")];
  const f = usage.judged(answer.data, usage.usedRows().data?.items.find((row) => row.name === answer.data.name));
  const traits = [`revision ${format.short(f.revision)}`, f.runtime, `${f.cpu_millis}m CPU`, format.bytes(f.memory_bytes),
    `timeout ${format.duration(f.timeout_ms * 1000)}`];
  const durable = h("a.inline", { href: route.to("invocations", "", { function: f.name }) },
    `${format.count(f.durable_queued)} durable · ${format.count(f.dead)} dead`);
  return [
    parts.heading(f.name, { back: "Functions", beside: parts.badge(f.tone, f.state), below: traits.join(" · "), commands: [`skep call ${f.name}`] }),
    needList((needs ?? []).filter((need) => need.about === "function" && need.object === f.name)),
    steps && parts.tiles(usage.callsTile(steps), usage.durationTile(steps),
      ["Instances", format.count(f.instances), `of at most ${f.effective_max ?? f.scale_max}`, `${format.plural(format.sum(steps, "cold_starts"), "start")} in 15 min`],
      ["Queued", format.count(f.queued), "calls", durable]),
    h("div.columns",
      h("div.stack",
        steps?.[0].http_2xx !== undefined && h("div.card", usage.requestsChart(steps), usage.latencyChart(steps)),
        steps && h("div.card", usage.callsChart(steps), usage.durationChart(steps)),
        logCard((parameters) => route.functionApi(f.name, "logs", parameters), f.revision),
        steps && h("div.card", usage.queueChart(steps)),
        parts.card("Instances", null, instances && instanceTable(instances, { title: "Node", cell: (i) => parts.nodeLink(i.node) }))),
      h("div.stack", parts.whyCard(f.name), startsCard(instances), revisionsCard(f.name), settingsCard(f))),
  ];
}
