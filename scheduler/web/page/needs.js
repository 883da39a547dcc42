// "Alerts": what is wrong now, why, and the command that fixes it. It is the leader's alerts, and
// functions whose calls fail. Who may not read alerts gets those of his functions from their rows.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { command, functionLink, linker, nodeLink, poolLink } from "./parts.js";
import * as route from "./route.js";
import { isFailing, recent } from "./usage.js";

const EXPLAINED_MAX = 5; // needs for which the leader is asked more
const NO_ROOM_MS = 30000; // as the alert no_room

// By an alert's kind: its tone, what its object is, and what is said of that.
const KINDS = new Map(Object.entries({
  isolation_breach: ["bad", "node", "fails an isolation check"],
  emergency: ["bad", "other", "has declared an emergency"],
  access_lowered: ["bad", "cluster", "Access control is not enforced"],
  no_cluster_key: ["warn", "cluster", "Data is not encrypted at rest"],
  node_unencrypted: ["warn", "node", "holds unencrypted data"],
  scheduler_unencrypted: ["warn", "scheduler", "holds unencrypted code"],
  private_opened: ["warn", "other", "an outsider gave access to the private namespace"],
  foreign_scheduler: ["bad", "scheduler", "belongs to another cluster"],
  foreign_node: ["bad", "node", "obeys another cluster"],
  node_cloned: ["bad", "node", "has two agents"],
  scheduler_away: ["bad", "scheduler", "is unreachable"],
  outputs_blocked: ["bad", "other", "cannot store outputs"],
  leader_full: ["bad", "cluster", "The leader's memory is full"],
  backup_overdue: ["bad", "cluster", "A backup is overdue"],
  backup_fails: ["bad", "cluster", "Scheduled backups fail"],
  no_redundancy: ["bad", "cluster", "The schedulers have no redundancy"],
  audit_fills_disk: ["bad", "cluster", "The audit log is filling the disk"],
  certificate_expires: ["warn", "cluster", "A certificate expires"],
  clock_apart: ["bad", "cluster", "The clocks disagree"],
  node_lost: ["bad", "node", "is lost"],
  pool_no_runner: ["bad", "pool", "has no runner"],
  pool_provider_fails: ["bad", "pool", "gets errors from its provider"],
  pool_join_fails: ["bad", "pool", "has machines that do not join"],
  namespace_full: ["warn", "other", "the namespace has reached a limit"],
  start_fails: ["bad", "function", "does not start"],
  crash_loop: ["bad", "function", "keeps crashing"],
  never_fits: ["bad", "function", "fits on no node"],
  calls_time_out: ["bad", "function", "has calls that time out while they wait"],
  no_room: ["warn", "function", "waits for capacity"],
  starts_refused: ["warn", "function", "is refused by nodes"],
  gpu_unhealthy: ["warn", "node", "has an unhealthy GPU"],
  gpu_dirty: ["warn", "node", "has a GPU that stays dirty"],
  dead_letters: ["warn", "function", "has dead letters"],
  vuln_overdue: ["bad", "other", "vulnerability findings are overdue"],
  vuln_due_soon: ["warn", "other", "vulnerability findings are due soon"],
  vuln_scan_old: ["warn", "cluster", "The last vulnerability scan is too old"],
  exercise_failed: ["warn", "other", "an exercise failed"],
  exercise_overdue: ["warn", "other", "an exercise is overdue"],
  review_overdue: ["warn", "other", "access reviews are overdue"],
  work_held: ["warn", "cluster", "Durable work is held"],
  drain_waits: ["warn", "node", "is not drained yet"],
  pool_at_max: ["warn", "pool", "is at its maximum"],
  pool_paused: ["warn", "pool", "is paused"],
  upgrade_open: ["info", "cluster", "An upgrade is not finalized"],
}));
const TONES = ["bad", "warn", "info"];

function ofAlert(alert) {
  const [tone, about, title] = KINDS.get(alert.kind) ?? ["warn", "other", alert.kind.replaceAll("_", " ")];
  return alert.object ? { ...alert, tone, about, title } : { ...alert, tone, about: "cluster", title: "And more" };
}

function ofFailures(f) {
  const { lately_failures: failures, lately_calls: calls, failed_code: code, failed_ms: at } = f.used;
  return {
    kind: "calls_fail", tone: "bad", about: "function", object: f.name, title: `fails ${format.percent(failures / calls)} of its calls`,
    text: `${format.count(failures)} of ${format.count(calls)} in the last minute; the last failed with ${code} ${format.age(at)} ago.`,
    command: `skep ${code === "FAILED" || code === "CRASHED" ? "logs" : "why"} ${f.name}`,
  };
}

function ownAlerts(f) {
  const alert = (kind, text, verb) => ofAlert({ kind, object: f.name, text, count: f.dead, command: `skep ${verb} ${f.name}` });
  const { start_fails: fails, start_why: why, no_room_ms: waited, never_fits: never } = f.used;
  return [
    fails && alert("start_fails", why || "The last start failed.", "logs"),
    (never || waited >= NO_ROOM_MS) && alert(never ? "never_fits" : "no_room", why, "why"),
    f.dead > 0 && alert("dead_letters", `${format.plural(f.dead, "dead letter")}.`, "dead redrive --function"),
  ].filter(Boolean);
}

// The worst first; null until it is known. functions: as usage.js has them.
export function needs(functions) {
  const alerts = live.topic("alerts");
  const own = live.topic("functions").denied ? [] : functions;
  if (!own || (!alerts.rows && !alerts.denied)) return null;
  const all = [...(alerts.rows?.map(ofAlert) ?? own.flatMap(ownAlerts)), ...own.filter(isFailing).map(ofFailures)];
  return all.sort((a, b) => TONES.indexOf(a.tone) - TONES.indexOf(b.tone) || a.object.localeCompare(b.object));
}

// ---- What the leader can add: {lines, command} ----

function explainPlacement(need) {
  const rows = live.asked(route.api("why", "", { subject: need.object, limit: 30 })).data?.items ?? [];
  const told = rows.filter((row) => ["quota", "holders", "preemption", "nodes", "change"].includes(row.kind));
  const cure = told.at(-1)?.decision.match(/: run (skep node uncordon [\w.-]+)$/)?.[1];
  return told.length > 0 ? { lines: told.map((row) => row.decision), command: cure } : {};
}

function explainDead(need) {
  const [last] = live.asked(route.api("dead", "", { function: need.object, newest: true, limit: 1 })).data?.items ?? [];
  const count = format.plural(need.count, "invocation");
  return last ? { lines: [`${count} failed permanently. Last error: ${last.message.split("\n")[0] || last.code}`] } : {};
}

// A revision is blamed when calls failed far less often before it.
function explainFailures(need) {
  const steps = recent(need.object).data?.items ?? [];
  const revisions = live.asked(route.functionApi(need.object, "revisions"), { everyMs: 10000 }).data?.items ?? [];
  const current = revisions.find((revision) => revision.current);
  if (!revisions.some((revision) => revision.rollback_target) || revisions.some((revision) => revision.time_ms > current.time_ms)) return {};
  const share = (some) => format.sum(some, "failures") / format.sum(some, "calls"); // NaN without calls
  const before = share(steps.filter((step) => step.time_ms + step.span_ms <= current.time_ms));
  const since = share(steps.filter((step) => step.time_ms + step.span_ms > current.time_ms));
  if (!(before * 4 < since)) return {};
  const blame = `It began with revision ${format.short(current.revision)}: before it ${before ? format.percent(before) : "none"} failed.`;
  return { lines: [need.text, blame], command: `skep function rollback ${need.object}` };
}

const EXPLAINERS = new Map([
  ["never_fits", explainPlacement], ["no_room", explainPlacement], ["calls_time_out", explainPlacement],
  ["dead_letters", explainDead], ["calls_fail", explainFailures],
]);

function titleOf(need) {
  const object = {
    function: () => functionLink(need.object),
    node: () => nodeLink(need.object),
    pool: () => ["Pool ", poolLink(need.object.replace(/^pool\//, ""))],
    scheduler: () => h("a.inline", { href: route.to("cluster") }, need.object),
    other: () => `${need.object}:`,
  }[need.about];
  return object ? [object(), " ", need.title] : need.title;
}

export function needList(all) {
  const linked = linker();
  return all.length > 0 && h("ul.needs", all.map((need, i) => {
    const more = (i < EXPLAINED_MAX && EXPLAINERS.get(need.kind)?.(need)) || {};
    const cure = more.command ?? need.command;
    const notes = [
      need.since_ms > 0 && `for ${format.age(need.since_ms)}`,
      need.taken_by && `acknowledged by ${need.taken_by}`,
      need.kind === "dead_letters" && h("a.inline", { href: route.to("invocations", "", { state: "dead", function: need.object }) }, "list them"),
    ];
    return h("li.need", { key: `${need.kind}/${need.object}`, class: need.tone },
      h("div",
        h("h3", titleOf(need), h("small", notes.filter(Boolean).map((note) => [" · ", note]))),
        (more.lines ?? [need.text]).map((line) => h("p", linked(line)))),
      cure && command(cure));
  }));
}
