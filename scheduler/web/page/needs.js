// "Alerts": what is wrong now, why, and the action or command that fixes it. The leader decides all of it.
// Users who may not read all alerts get those of their functions.

import * as actions from "./actions.js";
import { button } from "./buttons.js";
import { h } from "./dom.js";
import { plain } from "./escapes.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { command, functionLink, linker, nodeLink, poolLink } from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const EXPLAINED_MAX = 5; // needs for which the leader is asked more

// By an alert's kind: its tone, what its object is, and what is said of that.
const KINDS = new Map(Object.entries({
  isolation_breach: ["bad", "node", "fails an isolation check"],
  kept_too_long: ["bad", "cluster", "Data is stored past its retention limit"],
  emergency: ["bad", "other", "has declared an emergency"],
  access_lowered: ["bad", "cluster", "Access control is not enforced"],
  no_cluster_key: ["warn", "cluster", "Data is not encrypted at rest"],
  node_unencrypted: ["warn", "node", "holds unencrypted data"],
  scheduler_unencrypted: ["warn", "scheduler", "holds unencrypted code"],
  private_opened: ["warn", "namespace", "an outsider gave access to the private namespace"],
  foreign_scheduler: ["bad", "scheduler", "belongs to another cluster"],
  foreign_node: ["bad", "node", "obeys another cluster"],
  node_cloned: ["bad", "node", "has two agents"],
  wrong_architecture: ["bad", "node", "has the wrong architecture"],
  scheduler_away: ["bad", "scheduler", "is unreachable"],
  outputs_blocked: ["bad", "namespace", "cannot store outputs"],
  leader_full: ["bad", "cluster", "The leader's memory is full"],
  backup_overdue: ["bad", "cluster", "A backup is overdue"],
  backup_versions_kept: ["bad", "cluster", "The bucket keeps deleted backups"],
  backup_fails: ["bad", "cluster", "Scheduled backups fail"],
  webhook_fails: ["bad", "cluster", "Posts to a webhook fail"],
  webhook_paused: ["warn", "cluster", "A webhook is paused"],
  no_redundancy: ["bad", "cluster", "The schedulers have no redundancy"],
  audit_unwritten: ["bad", "cluster", "The audit log cannot be written"],
  data_lost: ["bad", "cluster", "No scheduler has some of the stored data"],
  disk_low: ["bad", "other", "a disk is nearly full"],
  scheduler_incomplete: ["bad", "scheduler", "lacks stored data"],
  audit_fills_disk: ["bad", "cluster", "The audit log is filling the disk"],
  certificate_expires: ["warn", "cluster", "A certificate expires"],
  credential_expires: ["warn", "cluster", "A credential expires"],
  clock_apart: ["bad", "cluster", "The clocks disagree"],
  gateway_lost: ["bad", "gateway", "is lost"],
  node_lost: ["bad", "node", "is lost"],
  node_unusable: ["bad", "node", "cannot start cells"],
  gateway_unreachable: ["warn", "node", "cannot connect to a gateway"],
  url_unavailable: ["warn", "cluster", "A web function lacks its port"],
  certificate_missing: ["warn", "cluster", "A name has no certificate"],
  volumes_unavailable: ["warn", "node", "cannot use shared volumes"],
  volumes_full: ["bad", "other", "shared volumes are nearly full"],
  volumes_unbounded: ["warn", "node", "volumes can fill its disk"],
  egress_blocked: ["warn", "node", "has a firewall that blocks egress"],
  pool_no_runner: ["bad", "pool", "has no runner"],
  pool_provider_fails: ["bad", "pool", "gets errors from its provider"],
  pool_join_fails: ["bad", "pool", "has machines that do not join"],
  namespace_full: ["warn", "namespace", "the namespace has reached a limit"],
  isolation_unmet: ["bad", "function", "runs in a cell, although its deployer must use gVisor"],
  start_fails: ["bad", "function", "does not start"],
  calls_fail: ["bad", "function", "fails too many calls"],
  instance_unhealthy: ["warn", "function", "had an unhealthy instance"],
  snapshot_fails: ["warn", "function", "starts cold, because its memory snapshot fails"],
  release_rolled_back: ["warn", "function", "had its release rolled back"],
  crash_loop: ["bad", "function", "keeps crashing"],
  never_fits: ["bad", "function", "fits on no node"],
  calls_time_out: ["bad", "function", "has calls that time out while they wait"],
  no_room: ["warn", "function", "waits for capacity"],
  minimums_block: ["warn", "function", "is kept out by the minimums of another namespace"],
  starts_refused: ["warn", "function", "is refused by nodes"],
  gpu_unhealthy: ["warn", "node", "has an unhealthy GPU"],
  gpu_dirty: ["warn", "node", "has a GPU that stays dirty"],
  dead_letters: ["warn", "function", "has dead letters"],
  vuln_overdue: ["bad", "other", "vulnerability findings are overdue"],
  vuln_due_soon: ["warn", "other", "vulnerability findings are due soon"],
  vuln_scan_old: ["warn", "cluster", "The last vulnerability scan is too old"],
  exercise_failed: ["warn", "other", "an exercise failed"],
  exercise_overdue: ["warn", "other", "an exercise is overdue"],
  review_overdue: ["warn", "namespace", "access reviews are overdue"],
  work_held: ["warn", "cluster", "Durable work is held"],
  drain_waits: ["warn", "node", "is not drained yet"],
  pool_at_max: ["warn", "pool", "is at its maximum"],
  pool_outdated: ["warn", "pool", "cannot replace its outdated machines"],
  pool_machines_unknown: ["warn", "pool", "has machines without a record"],
  pool_paused: ["warn", "pool", "is paused"],
  upgrade_open: ["info", "cluster", "An upgrade is not finalized"],
}));
const TONES = ["bad", "warn", "info"];

function ofAlert(alert) {
  const [tone, about, title] = KINDS.get(alert.kind) ?? ["warn", "other", alert.kind.replaceAll("_", " ")];
  return alert.object ? { ...alert, tone, about, title } : { ...alert, tone, about: "cluster", title: "And more" };
}

// Undefined or null until they are known.
function alertRows() {
  const all = live.topic("alerts");
  if (!all.denied) return all.rows;
  return live.topic("functions").denied ? [] : live.queried("function_alerts").data?.items;
}

// The worst first; null until it is known. functions: as usage.js has them.
export function needs(functions) {
  const alerts = alertRows();
  const own = live.topic("functions").denied ? [] : functions;
  if (!own || !alerts) return null;
  const byName = new Map(own.map((f) => [f.name, f]));
  return alerts.map(ofAlert)
    .map((need) => ({ ...need, function: need.about === "function" && byName.get(need.object) }))
    .sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone) || a.object.localeCompare(b.object));
}

// Whether the namespace filter lets it through. What concerns the cluster concerns every namespace.
export function isShown({ about, object }) {
  if (about === "namespace") return object === "cluster" || route.shows(`${object}/`);
  return about !== "function" || route.shows(object);
}

// ---- What the leader can add: {lines, command} ----

function explainPlacement(need) {
  const rows = live.asked(route.api("why", "", { subject: need.object, limit: 30 })).data?.items ?? [];
  const told = rows.filter((row) => ["rule", "quota", "holders", "preemption", "nodes", "change"].includes(row.kind));
  const cure = told.findLast((row) => row.kind === "change")?.decision.match(/: run (skep node uncordon [\w.-]+)$/)?.[1];
  return told.length > 0 ? { lines: told.map((row) => row.decision), command: cure } : {};
}

function explainDead(need) {
  const [last] = live.asked(route.api("dead", "", { function: need.object, newest: true, limit: 1 })).data?.items ?? [];
  const count = format.plural(need.count, "invocation");
  return last ? { lines: [`${count} failed permanently. Last error: ${last.message || last.code}`] } : {};
}

const EXPLAINERS = new Map([
  ["never_fits", explainPlacement], ["no_room", explainPlacement], ["calls_time_out", explainPlacement],
  ["dead_letters", explainDead],
]);

function titleOf(need) {
  const object = {
    function: () => functionLink(need.object),
    node: () => nodeLink(need.object),
    pool: () => ["Pool ", poolLink(need.object.replace(/^pool\//, ""))],
    scheduler: () => h("a.inline", { href: route.to("cluster") }, need.object),
    gateway: () => ["Gateway ", h("a.inline", { href: route.to("cluster") }, need.object)],
    namespace: () => `${need.object}:`,
    other: () => `${need.object}:`,
  }[need.about];
  return object ? [object(), " ", need.title] : need.title;
}

function actionOf({ kind, function: f }) {
  if (kind === "dead_letters") return f && actions.redriveAll(f);
  return kind === "calls_fail" && f?.used?.rollback_revision && actions.rollBack(f, [{ revision: f.used.rollback_revision }]);
}

// By an alert's kind: the text and the address of a link to its details.
function linkOf({ kind, object }) {
  const tab = (name) => route.to("functions", object, { tab: name });
  return {
    dead_letters: ["list them", route.to("invocations", "", { state: "dead", function: object })],
    calls_fail: ["failed calls", tab("failures")],
    start_fails: ["log", tab("log")],
    crash_loop: ["log", tab("log")],
    instance_unhealthy: ["log", tab("log")],
    snapshot_fails: ["log", tab("log")],
    release_rolled_back: ["details", tab("deploys")],
  }[kind];
}

export function needList(all) {
  const linked = linker();
  return all.length > 0 && h("ul.needs", all.map((need, i) => {
    const more = (i < EXPLAINED_MAX && EXPLAINERS.get(need.kind)?.(need)) || {};
    const cure = more.command ?? need.command;
    const link = need.about === "function" && linkOf(need);
    const action = actionOf(need);
    const notes = [
      need.since_ms > 0 && `for ${format.age(need.since_ms)}`,
      need.taken_by && `acknowledged by ${need.taken_by}`,
      link && h("a.inline", { href: link[1] }, link[0]),
    ];
    return h("li.need", { key: `${need.kind}/${need.object}`, class: need.tone },
      h("div",
        h("h3", titleOf(need), h("small", notes.filter(Boolean).map((note) => [" · ", note]))),
        (more.lines ?? [need.text]).map((line) => h("p", cut(plain(line), { characters: 300, draw: linked }))),
        cure && command(cure)),
      action && button(action));
  }));
}

// One line that opens to the list, for a page whose content needs the space.
export const foldedNeeds = (all) => all.length > 0 && h("details.folded",
  h("summary", h("b.toned", { class: all[0].tone }, format.plural(all.length, "alert")), `: ${all.map((need) => need.title).join(", ")}`),
  needList(all));
