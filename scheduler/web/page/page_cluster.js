// The cluster: who leads, who is behind, its gateways, version, backups and webhooks, and what the token may do.

import { h } from "./dom.js";
import { exercisesCard } from "./exercises.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { needList } from "./needs.js";
import * as parts from "./parts.js";
import { whoami } from "./permissions.js";
import * as route from "./route.js";
import * as series from "./series.js";

const BACKUPS_SHOWN = 10;

function schedulersCard(members) {
  const newest = Math.max(...members.map((m) => m.commit_index));
  const state = (m) => (m.connected ? parts.badge("good", m.leader ? "leader" : "follower") : parts.badge("bad", "unreachable"));
  const free = (m) => (m.storage === "ok" ? `${format.bytes(m.disk_free_bytes)} free` : format.NOTHING);
  const storage = (m) => (m.connected && m.storage_why ? parts.badge(m.storage === "full" ? "bad" : "warn", m.storage_why) : free(m));
  return parts.card("Schedulers", null, parts.table("Schedulers", [
    { title: "Scheduler", cell: (m) => h("b", m.name) },
    { title: "State", cell: state },
    { title: "Storage", class: "text", cell: storage },
    { title: "Role", cell: (m) => m.role },
    { title: "Address", class: "wide", cell: (m) => h("span.mono", m.address) },
    { title: "Build", class: "wide text", cell: (m) => m.build || m.skep || format.NOTHING },
    { title: "Behind", class: "number", cell: (m) => format.count(newest - m.commit_index) },
  ], members.toSorted((a, b) => a.name.localeCompare(b.name)), (m) => m.name));
}

// list: NAME=STATE,NAME=STATE
function gatewaysCard(list) {
  const tones = { ready: "good", away: "warn", lost: "bad" };
  return Boolean(list) && parts.card("Gateways", null, parts.table("Gateways", [
    { title: "Gateway", cell: ([name]) => h("b", name) },
    { title: "State", cell: ([, state]) => parts.badge(tones[state], state) },
  ], list.split(",").map((item) => item.split("=")), ([name]) => name));
}

function singlePointsCard() {
  const answer = live.asked(route.api("cluster/single-points"));
  const rows = answer.data?.items;
  return parts.card("Single points of failure", null,
    !rows && parts.missing(answer, "cluster.read"),
    rows?.length === 0 && parts.quiet("Skep knows of nothing that only one machine has."),
    rows?.length > 0 && parts.table("Single points of failure", [
      { title: "Machine", cell: (p) => h("b", p.machine) },
      { title: "Only it has", class: "text", cell: (p) => p.what },
      { title: "Remedy", class: "text", cell: (p) => p.remedy },
    ], rows, (p) => `${p.machine} ${p.what}`));
}

function webhooksCard() {
  const tones = { ok: "good", failing: "bad", withheld: "bad", paused: "warn" };
  const answer = live.asked(route.api("webhooks"));
  const rows = answer.data?.items;
  return parts.card("Webhooks", null, !rows ? parts.missing(answer, "cluster.read") : parts.table("Webhooks", [
    { title: "Webhook", cell: (w) => h("b", w.name) },
    { title: "State", cell: (w) => (tones[w.state] ? parts.badge(tones[w.state], w.state) : w.state) },
    { title: "Last accepted", cell: (w) => (w.accepted_ms ? parts.ago(w.accepted_ms) : format.NOTHING) },
    { title: "Queued", class: "number", cell: (w) => format.count(w.queued) },
    { title: "Note", class: "text", cell: (w) => w.why || parts.command(`skep webhook ${w.state === "unset" ? "set" : "test"} ${w.name}`) },
  ], rows, (w) => w.name));
}

function backupsCard() {
  const answer = live.asked(route.api("cluster/backups"), { everyMs: 60000 });
  const schedule = live.asked(route.api("cluster/backup-schedule"), { everyMs: 60000 }).data;
  const backups = answer.data?.items.toSorted((a, b) => b.time_ms - a.time_ms);
  const [rows, rest] = parts.first(backups ?? [], "skep backup list", BACKUPS_SHOWN);
  return parts.card("Backups", null,
    schedule?.active && parts.quiet(`Every ${format.span(schedule.every_ms)} to ${schedule.to}, keeping ${format.count(schedule.keep)}.`),
    !backups && parts.missing(answer, "cluster.read"),
    backups?.length === 0 && parts.quiet("No backups yet."),
    backups?.length > 0 && parts.table("Backups", [
      { title: "Created", cell: (b) => parts.ago(b.time_ms) },
      { title: "Name", class: "wide", cell: (b) => h("span.mono", b.name) },
      { title: "Payloads", cell: (b) => b.payloads },
      { title: "Size", class: "number", cell: (b) => format.bytes(b.bytes) },
    ], rows, (b) => b.name), rest);
}

function youCard() {
  const answer = whoami();
  const [you] = answer.data?.items ?? [];
  return parts.card("Your access", null, !you ? parts.missing(answer) : parts.facts([
    ["User", you.user],
    ["Roles", you.roles.replaceAll("@", " in ").replaceAll(",", ", ") || "none"],
  ]));
}

export function cluster({ needs }) {
  const topic = live.topic("cluster");
  const [any] = topic.rows ?? [];
  if (!any) return [parts.heading("Cluster"), parts.missing(topic, "cluster.read")];
  const recent = series.recent();
  return [
    parts.heading("Cluster", { commands: ["skep cluster status"] }),
    needList((needs ?? []).filter((need) => ["scheduler", "gateway", "cluster"].includes(need.about))),
    h("div.section-head", h("h2", `Resources of ${route.namespace() ? `namespace ${route.namespace()}` : "all functions"}`), series.rangeChips()),
    recent.data ? series.resourceCharts(recent.data.items) : parts.missing(recent, "function.read"),
    h("div.columns",
      h("div.stack", schedulersCard(topic.rows), gatewaysCard(any.gateways), !live.topic("nodes").denied && singlePointsCard(),
        exercisesCard(), !live.topic("nodes").denied && [backupsCard(), webhooksCard()]),
      h("div.stack",
        parts.card("State", null, parts.facts([
          ["Cluster ID", topic.rows.find((m) => m.leader)?.cluster_id],
          ["Term", any.term],
          ["Entries", format.count(Math.max(...topic.rows.map((m) => m.commit_index)))],
          ["Cluster version", any.cluster_version],
          ["Architecture", any.architecture],
          ["skep-web", any.web_builds?.replaceAll("=", " ").replaceAll(",", ", ")],
          ["Upgrade", any.cluster_version_why],
          ["Access mode", any.access_mode],
          ["Encryption", any.encrypted === undefined ? "" : any.encrypted ? "on" : "off"],
          ["Work is held", any.work_hold],
        ])),
        youCard())),
  ];
}
