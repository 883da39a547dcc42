// Applications: the list of all, and the page of one with its functions, URLs, revisions and log.

import * as actions from "./actions.js";
import { buttons } from "./buttons.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { logCard } from "./log_card.js";
import { foldedNeeds } from "./needs.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import * as usage from "./usage.js";

const REVISIONS_SHOWN = 8;
const FILTERS = [
  ["", "all", () => true],
  ["unwell", "unhealthy", (a) => a.tone === "bad" || a.tone === "warn"],
  ["deployed", "deployed", (a) => a.kind !== "run"],
  ["runs", "runs", (a) => a.kind === "run"],
];

// ---- The list ----

export const applicationsAnswer = () => live.asked(route.api("applications"),
  { all: "skep app list", everyMs: live.topic("functions").rows?.length > 1000 ? 30000 : 3000 });

// The applications of the chosen namespace with the calls of their functions, the worst first.
export function applications(answer, functions) {
  const members = Map.groupBy(functions ?? [], (f) => keyOf(route.applicationOf(f)));
  const all = answer.data.items.filter((a) => route.shows(a.name)).map((a) => {
    const own = members.get(keyOf(a)) ?? [];
    const used = own.map((f) => f.used);
    const calls = format.sum(used, "calls");
    return { ...a, ...usage.healthOf(a), rate: format.sum(own, "rate"), failed: calls > 0 ? format.sum(used, "failures") / calls : 0 };
  });
  return usage.sorted(all);
}

const keyOf = (a) => `${a.name} ${a.kind}`;
const host = (url) => url.replace(/^https?:\/\//, "").replace(/\/$/, "");

export function applicationTable(rows) {
  const or = (value, text) => (value ? text(value) : h("span.quiet", format.NOTHING));
  const url = (a) => [parts.webLink(a.url, host(a.url)), a.web_functions > 1 && h("small", ` +${a.web_functions - 1}`)];
  return parts.table("Applications", [
    { title: "Application", cell: (a) => [parts.applicationLink(a.name), a.kind === "run" && h("small", ` run of ${a.owner}`)] },
    { title: "State", cell: (a) => parts.badge(a.tone, a.state) },
    { title: "URL", class: "wide words", cell: (a) => a.url && url(a) },
    { title: "Functions", class: "number wide", cell: (a) => format.count(a.functions) },
    { title: "Instances", class: "number wide", cell: (a) => format.count(a.instances) },
    { title: "Calls/s", class: "number", cell: (a) => or(a.rate, format.number) },
    { title: "Failed", class: "number wide", cell: (a) => or(a.failed, format.percent) },
    { title: "Deployed", class: "number wide", cell: (a) => [parts.ago(a.deployed_ms), a.kind !== "run" && a.owner && h("small", ` by ${a.owner}`)] },
  ], rows, keyOf);
}

export const noApplications = () => parts.quiet("Nothing is deployed. Deploy a Python file, or a directory with a skep.yaml: ", parts.command("skep deploy ."));

export function applicationList({ filters, functions }) {
  const answer = applicationsAnswer();
  if (!answer.data) return [parts.heading("Applications"), parts.missing(answer, "function.read")];
  const [all, hidden] = parts.withoutInternal(applications(answer, functions));
  const found = all.filter((a) => parts.matches(a.name, a.owner));
  const [, , chosen] = FILTERS.find(([value]) => value === filters.state) ?? FILTERS[0];
  const [rows, pager] = parts.paged(found.filter(chosen));
  const none = all.length === 0 ? noApplications() : parts.quiet("No application matches.");
  return [
    parts.heading("Applications"),
    parts.toolbar(parts.chips("state", FILTERS.map(([value, text, holds]) => [value, text, found.filter(holds).length])), parts.field("q", "Name or owner")),
    h("div.card", rows.length > 0 ? applicationTable(rows) : none, hidden),
    pager,
  ];
}

// ---- One application ----

function urlsCard(members) {
  const web = members.filter((f) => f.url !== undefined);
  const address = (f) => (f.url ? parts.webLink(f.url) : h("span.quiet", "none yet; the function's page says why"));
  return web.length > 0 && parts.card("URLs", null, parts.table("URLs", [
    { title: "Function", cell: (f) => parts.functionLink(f.name) },
    { title: "URL", class: "text", cell: address },
    { title: "Access", class: "number", cell: (f) => (f.public ? "public" : "needs a login") },
  ], web, (f) => f.name));
}

function revisionState(r) {
  if (r.current) return parts.badge("good", "current");
  if (r.canary) return parts.badge("info", "canary");
  if (r.state === "failed") return parts.badge("bad", "did not start");
  return h("span.quiet", r.rolled_back ? "rolled back" : "earlier");
}

function revisionsCard(name) {
  const answer = live.asked(route.applicationApi(name, "revisions"));
  if (!answer.data) return parts.card("Revisions", null, parts.missing(answer, "function.read"));
  const all = answer.data.items.toSorted((a, b) => b.index - a.index);
  const showsAll = route.current().filters.revisions === "all";
  const toggle = h("a.aside", { href: route.filtered({ revisions: showsAll ? "" : "all" }) }, showsAll ? "only the newest" : `all ${all.length}`);
  return parts.card("Revisions", all.length > REVISIONS_SHOWN && toggle, parts.table("Revisions", [
    { title: "Function", cell: (r) => h("a.name", { href: route.to("functions", r.function, { tab: "deploys" }) }, r.function) },
    { title: "Revision", cell: (r) => parts.revision(r.revision) },
    { title: "Deployed", class: "wide", cell: (r) => [parts.ago(r.time_ms), r.by && h("small", ` by ${format.user(r.by)}`)] },
    { title: "State", class: "number", cell: revisionState },
  ], showsAll ? all : all.slice(0, REVISIONS_SHOWN), (r) => `${r.function} ${r.revision}`));
}

function traits(a) {
  const by = a.owner && ` by ${a.owner}`;
  const origin = a.kind === "run" ? `temporary run${by}, started` : `deployed${by}`;
  return [`${format.plural(a.functions, "function")} · ${origin} `, parts.ago(a.deployed_ms)];
}

export function oneApplication({ name, needs }) {
  const answer = live.asked(route.applicationApi(name));
  const listed = live.asked(route.applicationApi(name, "functions"));
  if (!answer.data || !listed.data) {
    return [parts.heading(name, { back: "Applications" }), parts.missing(answer.data ? listed : answer, "function.read")];
  }
  const a = answer.data;
  const { tone, state } = usage.healthOf(a);
  const members = usage.withUse(listed.data.items);
  const names = members.map((f) => f.name);
  return [
    parts.heading(a.name, { back: "Applications", beside: parts.badge(tone, state), below: traits(a), actions: buttons(actions.deleteApplication(a, names)) }),
    foldedNeeds((needs ?? []).filter((need) => need.about === "function" && names.includes(need.object))),
    urlsCard(members),
    parts.card("Functions", null, usage.functionTable(usage.sorted(members))),
    logCard({ path: route.applicationApi(a.name, "logs"), name: a.name, members: names, version: a.deployed_ms }),
    revisionsCard(a.name),
  ];
}
