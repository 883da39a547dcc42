// Nodes: their room, their GPUs, why they are drained, and their isolation checks.

import * as actions from "./actions.js";
import { buttons } from "./buttons.js";
import { meter } from "./charts.js";
import { whyCard } from "./decisions.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { needList } from "./needs.js";
import { instanceTable } from "./page_instance.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import * as series from "./series.js";
import { cut } from "./text.js";

const SLOWLY = { everyMs: 10000 };
const TONES = { ready: "good", joining: "info", cordoned: "warn", draining: "warn", suspect: "warn", lost: "bad" };
const FILTERS = [
  ["", "all", () => true],
  ["ready", "ready", (n) => n.state === "ready"],
  ["closed", "cordoned or drained", (n) => n.state === "cordoned" || n.state === "draining"],
  ["away", "unreachable", (n) => n.state === "lost" || n.state === "suspect"],
  ["gpu", "with GPUs", (n) => n.gpu_count > 0],
];

const state = (n) => (n.drained ? parts.badge("idle", "drained") : parts.badge(TONES[n.state] ?? "idle", n.state));
const gpuTone = (g) => (g.health !== "ok" ? "bad" : g.dirty ? "warn" : g.holders > 0 ? "good" : "free");

function room(n, gpus) {
  const bar = (name, drawn, used, all) => h("div.bar", h("span", name), drawn, h("span", h("b", used), h("small", ` / ${all}`)));
  const whole = gpus.filter((g) => !g.parent);
  return [
    bar("CPU", meter([n.cpu_reserved_millis / n.cpu_millis, "good"]),
      format.number(n.cpu_reserved_millis / 1000), format.number(n.cpu_millis / 1000)),
    bar("Memory", meter([n.memory_reserved_bytes / n.memory_bytes, "info"]), format.bytes(n.memory_reserved_bytes), format.bytes(n.memory_bytes)),
    n.gpu_count > 0 && bar("GPUs", h("span.marks", { "aria-hidden": "true" }, whole.map((g) => h("i", { class: gpuTone(g) }))),
      whole.length > 0 ? whole.filter((g) => g.holders > 0).length : format.NOTHING, n.gpu_count),
  ];
}

function isolationText(round) {
  if (!round) return "";
  return round.checks === "held" ? `isolation checks passed ${format.age(round.time_ms)} ago` : `isolation: ${round.checks} ${round.failed}`;
}

const rounds = () => new Map((live.asked(route.api("isolation"), { ...SLOWLY, all: "skep isolation status" }).data?.items ?? []).map((r) => [r.node, r]));

export function nodeList({ filters }) {
  const topic = live.topic("nodes");
  if (!topic.rows) return [parts.heading("Nodes"), parts.missing(topic, "cluster.read")];
  const found = topic.rows.filter((n) => parts.matches(n.name));
  const [, , chosen] = FILTERS.find(([value]) => value === filters.state) ?? FILTERS[0];
  const [nodes, pager] = parts.paged(found.filter(chosen).sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true })));
  const everyGpu = nodes.some((n) => n.gpu_count > 0) && live.queried("gpus", {}, { ...SLOWLY, all: "skep node show NAME" }).data?.items;
  const gpus = Map.groupBy(everyGpu || [], (g) => g.node);
  const checked = rounds();
  return [
    parts.heading("Nodes", { below: "The bars show the resources reserved for instances." }),
    parts.toolbar(parts.chips("state", FILTERS.map(([value, text, holds]) => [value, text, found.filter(holds).length])),
      parts.field("q", "Find a node")),
    nodes.length === 0 && parts.quiet("No node matches."),
    h("ul.nodes", nodes.map((n) => h("li.card", { key: n.name },
      h("div.card-head", h("h2", h("a.name", { href: route.to("nodes", n.name) }, n.name)), state(n)),
      room(n, gpus.get(n.name) ?? []),
      h("small", [format.plural(n.instances, "instance"), n.pool && `pool ${n.pool}`, n.reserved_for && `reserved for ${n.reserved_for}`,
        n.gpu_model, isolationText(checked.get(n.name))]
        .filter(Boolean).join(" · ")),
      n.disk_state && h("small.warn.toned", `disk ${n.disk_state}`),
      (n.cells_why || n.reason) && h("small.warn.toned", cut(n.cells_why || n.reason))))),
    pager,
  ];
}

function gpusCard(gpus) {
  const linked = parts.linker();
  const known = (value, text) => (value === undefined || value === null ? format.NOTHING : text(value));
  return gpus.length > 0 && parts.card("GPUs", null, parts.table("GPUs", [
    { title: "GPU", cell: (g) => h("span", { title: g.uuid }, `${g.gpu} `, h("small", g.mig_profile || g.model)) },
    { title: "Health",
      cell: (g) => [parts.badge(g.health === "ok" ? "good" : "bad", g.health), h("small", ` ${g.why || g.dirty}`, g.fix && `; fix: ${g.fix}`)] },
    { title: "Used by", cell: (g) => linked(g.used_by || format.NOTHING) },
    { title: "Busy", class: "number wide", cell: (g) => known(g.busy_percent, (n) => `${n} %`) },
    { title: "Memory", class: "number wide", cell: (g) => known(g.memory_used_bytes, format.bytes) },
  ], gpus, (g) => g.uuid));
}

export function oneNode({ name, needs }) {
  const answer = live.asked(route.api("nodes", name));
  const n = answer.data;
  if (!n) return [parts.heading(name, { back: "Nodes" }), parts.missing(answer, "cluster.read")];
  const gpus = (n.gpu_count > 0 && live.asked(route.api("gpus", "", { node: n.name })).data?.items) || [];
  const instances = live.queried("instances", { node: n.name }, { ...SLOWLY, all: "skep ps" });
  const recent = series.recent({ node: n.name });
  const whose = { title: "Function", cell: (i) => parts.functionLink(i.function) };
  return [
    parts.heading(n.name, { back: "Nodes", beside: state(n), below: n.reason, actions: buttons(actions.cordon(n), actions.uncordon(n), actions.drain(n)) }),
    needList((needs ?? []).filter((need) => need.about === "node" && need.object === n.name)),
    h("div.section-head", h("h2", "Resources of the machine"), series.rangeChips()),
    recent.data ? series.resourceCharts(recent.data.items, n.gpu_count > 0) : parts.missing(recent, "cluster.read"),
    h("div.columns",
      h("div.stack",
        parts.card("Reserved for instances", null, room(n, gpus)),
        gpusCard(gpus),
        parts.card("Instances", null, instances.data
          ? instanceTable(instances.data.items.filter((i) => i.node === n.name && route.shows(i.function)), whose)
          : parts.missing(instances, "function.read"))),
      h("div.stack",
        parts.card("Machine", null, parts.facts([
          ["In use", `${format.number(n.cpu_used_millis / 1000)} CPUs, ${format.bytes(n.memory_used_bytes)}`],
          ["Free disk", n.disk_free_bytes > 0 && format.bytes(n.disk_free_bytes)],
          ["Disk", n.disk_path && `${format.bytes(n.disk_total_bytes)} at ${n.disk_path}${n.disk_state ? ` (${n.disk_state})` : ""}`],
          ["Stored", n.disk_path && ["code", "image", "snapshot", "volume"].map((kind) => `${kind} ${format.bytes(n[`disk_${kind}_bytes`])}`).join(", ")],
          ["Evictable", n.disk_path && format.bytes(n.disk_evictable_bytes)],
          ["Pool", n.pool && parts.poolLink(n.pool)],
          ["Build", n.build],
          ["Reserved for", n.reserved_for],
          ["Labels", n.label_sources],
          ["Isolation layers", n.walls],
          ["Checks", isolationText(rounds().get(n.name))],
          ["gVisor", n.gvisor],
          ["Writable root", n.writable_root ? "yes" : n.writable_root_why],
          ["Python", n.python],
          ["GPU driver", n.gpu_driver],
        ])),
        whyCard(n.name))),
  ];
}
