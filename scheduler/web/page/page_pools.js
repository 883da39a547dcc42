// Node pools: the machines that each wants and has, and the leader's reasons.

import { meter } from "./charts.js";
import { whyCard } from "./decisions.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { needList } from "./needs.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const TONES = { ok: "good", no_runner: "warn", backoff: "bad", paused: "warn", deleting: "idle" };
const MACHINE_TONES = { wanted: "info", booting: "info", ready: "good", cordoned: "warn", leaving: "warn", lost: "bad" };

const managed = (p) => p.kind === "managed";
const state = (p) => parts.badge(TONES[p.state] ?? "idle", p.state.replace("_", " "));
const time = (ms, otherwise) => (ms > 0 ? format.span(ms) : otherwise);
const bounds = (p) => (managed(p) ? `${format.count(p.min)} to ${format.plural(p.max, "machine")}` : "not sized by the leader");

function size(p) {
  if (p.size_from === "unknown") return "";
  const gpus = p.gpus > 0 ? `, ${format.plural(p.gpus, "GPU")} ${p.gpu_model}` : "";
  return `${format.number(p.cpu_millis / 1000)} CPUs, ${format.bytes(p.memory_bytes)}${gpus}`.trim();
}

function poolCard(p) {
  const whole = Math.max(p.wanted, p.machines);
  const others = ["booting", "leaving", "lost", "outdated"].filter((key) => p[key] > 0).map((key) => `${format.count(p[key])} ${key}`);
  return h("li.card", { key: p.name, "aria-label": p.name },
    h("div.card-head", h("h2", h("a.name", { href: route.to("pools", p.name) }, p.name)), state(p)),
    h("div.bar", h("span", "Ready"),
      meter([p.ready / whole, "good"], [p.booting / whole, "info"], [p.leaving / whole, "warn"], [p.lost / whole, "bad"]),
      h("span", h("b", format.count(p.ready)), managed(p) && h("small", ` / ${format.count(p.wanted)} wanted`))),
    h("small", [...others, bounds(p), size(p)].filter(Boolean).join(" · ")),
    p.problem && h("small.warn.toned", cut(p.problem)));
}

export function poolList() {
  const answer = live.asked(route.api("pools"), { all: "skep pool list" });
  if (!answer.data) return [parts.heading("Pools"), parts.missing(answer, "cluster.read")];
  const pools = answer.data.items;
  return [
    parts.heading("Pools", {
      below: "A node pool adds and removes machines by load.",
      commands: [pools.length === 0 && "skep pool set cpu --max 10"],
    }),
    pools.length === 0 && parts.quiet("The cluster has no node pools."),
    h("ul.nodes", pools.map(poolCard)),
  ];
}

function machineTable(pool) {
  const answer = live.asked(`${route.api("pools", pool)}/machines`, { all: `skep pool show ${pool}` });
  if (!answer.data) return parts.missing(answer, "cluster.read");
  const [machines, pager] = parts.paged(answer.data.items);
  const linked = parts.linker();
  if (machines.length === 0) return parts.quiet("The pool has no machines.");
  return [parts.table("Machines", [
    { title: "Machine", cell: (m) => h("span.name", { title: m.id }, linked(m.name)) },
    { title: "State", cell: (m) => [parts.badge(MACHINE_TONES[m.state] ?? "idle", m.state), m.outdated && h("small", " outdated")] },
    { title: "Instances", class: "number wide", cell: (m) => format.count(m.instances) },
    { title: "Age", class: "number", cell: (m) => format.span(m.age_ms) },
    { title: "Reason", class: "wide text", cell: (m) => cut(m.reason) },
  ], machines, (m) => m.name), pager];
}

function commandOf(p) {
  if (p.state === "no_runner") return `skep pool run ${p.name} -- PROVIDER`;
  return `skep pool ${p.state === "paused" || p.state === "backoff" ? "resume" : "pause"} ${p.name}`;
}

export function onePool({ name, needs }) {
  const answer = live.asked(route.api("pools", name));
  const p = answer.data;
  if (!p) return [parts.heading(name, { back: "Pools" }), parts.missing(answer, "cluster.read")];
  return [
    parts.heading(p.name, { back: "Pools", beside: state(p), below: p.problem, commands: [commandOf(p)] }),
    needList((needs ?? []).filter((need) => need.about === "pool" && need.object === `pool/${p.name}`)),
    parts.tiles(
      ["Wanted", managed(p) ? format.count(p.wanted) : format.NOTHING, "", bounds(p)],
      ["Ready", format.count(p.ready), "", p.outdated > 0 && `${format.count(p.outdated)} outdated`],
      ["Booting", format.count(p.booting), "", p.boot_ms > 0 && `a boot takes ${format.span(p.boot_ms)}`],
      ["Leaving", format.count(p.leaving), "", p.lost > 0 && `and ${format.count(p.lost)} lost`]),
    h("div.columns",
      h("div.stack", parts.card("Machines", null, machineTable(p.name)), whyCard(`pool/${p.name}`)),
      h("div.stack", parts.card("Settings", null, parts.facts([
        ["Machine size", size(p) || "unknown until a node joins"],
        ["Spare", managed(p) && p.spare],
        ["Idle time", managed(p) && time(p.idle_ms, "auto")],
        ["Boot limit", managed(p) && time(p.boot_max_ms)],
        ["Maximum age", managed(p) && time(p.max_age_ms, "none")],
        ["Reserved for", p.reserved_for],
        ["Labels", p.labels.replaceAll(",", ", ")],
        ["Options", p.options.replaceAll(",", ", ")],
      ])))),
  ];
}
