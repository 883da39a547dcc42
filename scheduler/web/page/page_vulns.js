// Vulnerabilities: findings with their deadlines, and what no scan covers.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const TONES = { open: "info", due_soon: "warn", overdue: "bad", excepted: "idle", fixed: "good", withdrawn: "idle" };
const SCAN = "skep vuln scan -- osv-scanner scan image --allow-no-lockfiles -f json --archive {}";
const LIST_INVENTORIES = "skep vuln inventory";
const ASK_MS = 10000;

const words = (state) => state.replace("_", " ");
const state = (f) => parts.badge(TONES[f.state] ?? "idle", words(f.state));
const severity = (f) => `${f.severity}${f.exploited ? ", exploited" : ""}`;
const isShown = (row) => !row.namespace || route.shows(`${row.namespace}/`);
const byUrgency = (a, b) => (a.closed_ms > 0) - (b.closed_ms > 0) || a.due_ms - b.due_ms;

function due(f) {
  if (f.closed_ms > 0) return f.late ? "closed late" : "closed in time";
  return parts.until(f.due_ms);
}

function findingsCard(all) {
  const answer = live.asked(route.api("vulns", "", all ? { all: true } : {}), { all: `skep vuln list${all ? " --all" : ""}`, everyMs: ASK_MS });
  const [rows, pager] = parts.paged(answer.data?.items.filter(isShown).sort(byUrgency) ?? []);
  return parts.card("Findings", parts.chips("show", [["", "Open"], ["all", "All"]]),
    !answer.data && parts.missing(answer, "function.read"),
    answer.data && rows.length === 0 && parts.quiet("No findings."),
    rows.length > 0 && parts.table("Findings", [
      { title: "ID", cell: (f) => h("a.name", { href: route.to("vulnerabilities", f.id), title: f.summary }, f.id) },
      { title: "Package", cell: (f) => f.package },
      { title: "Severity", class: "wide", cell: severity },
      { title: "State", cell: state },
      { title: "Due", cell: due },
      { title: "Affects", class: "wide text", cell: (f) => cut(f.affects) },
    ], rows, (f) => f.finding), pager);
}

function uncoveredCard() {
  const all = live.asked(route.api("inventories"), { all: LIST_INVENTORIES, everyMs: ASK_MS }).data?.items ?? [];
  const [rows, rest] = parts.first(all.filter((i) => isShown(i) && (i.note || i.state === "not_scanned")), LIST_INVENTORIES);
  return rows.length > 0 && parts.card("Not covered", null, parts.table("Not covered", [
    { title: "Subject", cell: (i) => h("span.name", i.subject) },
    { title: "State", cell: (i) => parts.badge("warn", words(i.state)) },
    { title: "Note", class: "wide text", cell: (i) => cut(i.note) },
  ], rows, (i) => i.subject), rest);
}

export function vulnList({ filters }) {
  const answer = live.asked(route.api("vuln-status"));
  const s = answer.data;
  if (!s) return [parts.heading("Vulnerabilities"), parts.missing(answer, "function.read")];
  return [
    parts.heading("Vulnerabilities", {
      below: s.scanned_ms > 0 ? `Last scanned ${format.age(s.scanned_ms)} ago with ${s.scanner}.` : "No scan has run yet.",
      commands: [s.scanned_ms === 0 && SCAN],
    }),
    !route.namespace() && parts.tiles(
      ["Open", format.count(s.open), "", s.excepted > 0 && `${format.count(s.excepted)} excepted`],
      ["Due soon", format.count(s.due_soon)],
      ["Overdue", format.count(s.overdue)],
      ["Without a fix", format.count(s.without_fix), "", "no deadline"]),
    h("div.stack", findingsCard(filters.show === "all"), uncoveredCard()),
  ];
}

function findingCard(f) {
  return parts.card(`${f.package} in ${f.namespace || "the cluster"}, found ${format.date(f.found_ms)}`, state(f), parts.facts([
    ["Severity", severity(f)],
    ["Due", format.date(f.due_ms)],
    ["Closed", f.closed_ms > 0 && format.date(f.closed_ms)],
    ["Installed", f.installed],
    ["Fixed in", f.fixed],
    ["Affects", f.affects],
    ["Aliases", f.aliases],
    ["Rating", f.rated_by && `${f.rated_by}: ${f.rating_reason}`],
    ["Exception", f.exception_by && `${f.exception_by}, until ${format.date(f.exception_until_ms)}: ${f.exception_reason}`],
  ]));
}

export function oneVuln({ name }) {
  const answer = live.asked(route.api("vulns", name));
  const all = answer.data?.items.filter(isShown).sort(byUrgency);
  const [rows, pager] = parts.paged(all ?? []);
  return [
    parts.heading(name, { back: "Vulnerabilities", below: all?.[0]?.summary }),
    all ? h("div.stack", rows.map(findingCard)) : parts.missing(answer, "function.read"),
    pager,
  ];
}
