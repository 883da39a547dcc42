// Exercises: the banner of every page while one runs, and the list on the page "Cluster".

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const TONES = { running: "info", passed: "good", failed: "bad", abandoned: "bad", stopped: "idle", "never run": "idle" };
const NAMED_MAX = 3; // in the banner

const asked = () => live.asked(route.api("exercises"));
const title = (e) => (e.function ? `${e.name} on ${e.function}` : e.name);

export function exerciseBanner() {
  const running = asked().data?.items.filter((e) => e.state === "running") ?? [];
  if (running.length === 0) return false;
  const [only] = running;
  const names = running.slice(0, NAMED_MAX).map(title).join(", ");
  const text = running.length === 1
    ? `Exercise ${names} is running, started by ${only.by}${only.fault ? `; last fault: ${only.fault}` : ""}.`
    : `${format.count(running.length)} exercises are running, among them ${names}.`;
  return h("p.warning", { key: "exercise", role: "status" }, text, " Failures may be intended. To end it, run ", parts.command("skep exercise stop"));
}

// "passed (platform only)" has no tone of its own, so it is a warning.
function verdict(e) {
  const text = e.verdict ?? e.state;
  return h("span", { title: e.why }, parts.badge(TONES[text] ?? "warn", text));
}

function started(e) {
  return e.since_ms > 0 ? h("time", { title: format.date(e.since_ms) }, `${format.age(e.since_ms)} ago by ${e.by}`) : format.NOTHING;
}

function due(e) {
  if (e.overdue) return parts.badge("warn", "overdue");
  return e.due_ms > 0 ? parts.until(e.due_ms) : format.NOTHING;
}

export function exercisesCard() {
  const answer = asked();
  const all = answer.data?.items.filter((e) => !e.function || route.shows(e.function)).sort((a, b) => b.since_ms - a.since_ms);
  const [rows, rest] = parts.first(all ?? [], "skep exercise list");
  return parts.card("Exercises", null,
    !all && parts.missing(answer, "cluster.read"),
    all?.length === 0 && [parts.quiet("No exercise has run yet."), parts.command("skep exercise list")],
    all?.length > 0 && parts.table("Exercises", [
      { title: "Exercise", cell: (e) => h("span.name", { title: e.targets }, title(e)) },
      { title: "Verdict", cell: verdict },
      { title: "Started", class: "wide", cell: started },
      { title: "Report", class: "wide", cell: (e) => (e.report ? h("span.mono", { title: e.report }, format.short(e.report)) : format.NOTHING) },
      { title: "Due", cell: due },
    ], rows, title), rest);
}
