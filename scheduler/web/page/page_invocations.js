// Durable invocations: what waits, what runs on which attempt, which are dead and why.

import * as actions from "./actions.js";
import { button, buttons } from "./buttons.js";
import { meter } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const TONES = { queued: "warn", delayed: "idle", running: "info", ending: "info", done: "good", dead: "bad", canceled: "idle" };

export const state = (v) => parts.badge(TONES[v.state] ?? "idle", v.state === "dead" ? "dead letter" : v.state);
const lifeMs = (v) => Math.max(0, (v.ended_ms || Date.now()) - v.created_ms);

function last(v) {
  if (v.state === "running") return [`attempt ${v.attempts} on `, parts.nodeLink(v.node)];
  if (v.state === "done") return `${format.bytes(v.output_bytes)} of output`;
  const words = v.message.split("\n")[0] || (v.code === "OK" ? "" : v.code);
  if (v.state === "delayed") return `not before ${format.date(v.not_before_ms)}${words && `: ${words}`}`;
  return words || (v.state === "queued" ? "waits for a slot" : "");
}

export function invocationList({ filters, functions }) {
  const { state: only, function: name, after } = filters;
  const namespace = !name && route.namespace();
  const answer = live.asked(route.api("invocations", "", { newest: true, limit: parts.ROWS, state: only, function: name, after, namespace }));
  const [rows, hidden] = answer.data && !name ? parts.withoutInternal(answer.data.items) : [answer.data?.items];
  const counted = functions?.filter((f) => !name || f.name === name);
  const count = (field) => (counted ? format.sum(counted, field) : undefined);
  const longest = Math.max(1, ...(rows ?? []).map(lifeMs));
  const columns = [
    { title: "Invocation", cell: (v) => parts.invocationLink(v.invocation) },
    { title: "Function", cell: (v) => parts.functionLink(v.function) },
    { title: "State", cell: state },
    { title: "Attempts", class: "number wide", cell: (v) => v.attempts },
    { title: "Total time", class: "wide",
      cell: (v) => h("span.gauge", meter([lifeMs(v) / longest, TONES[v.state]]), h("small", format.duration(lifeMs(v) * 1000))) },
    { title: "Detail", class: "wide words", cell: last },
    { title: "Age", class: "number wide", cell: (v) => h("time", { title: format.date(v.created_ms) }, format.age(v.created_ms)) },
    { title: "Action", class: "number wide", cell: (v) => [actions.cancel(v), actions.redrive(v)].filter(Boolean).map(button) },
  ];
  const redrive = name && counted?.length === 1 && actions.redriveAll(counted[0]);
  return [
    parts.heading("Invocations", { below: "Durable invocations, newest first. Calls are listed only if they fail.", actions: buttons(redrive) }),
    parts.toolbar(
      parts.chips("state", [["", "all"], ["queued", "queued"], ["delayed", "delayed"], ["running", "running", count("durable_running")],
        ["dead", "dead letters", count("dead")], ["done", "done"], ["canceled", "canceled"]]),
      parts.field("function", "Function name", { whole: true })),
    h("div.card",
      !rows && parts.missing(answer, "function.read"),
      rows?.length === 0 && parts.quiet("No invocation matches."),
      rows?.length > 0 && parts.table("Invocations", columns, rows, (v) => v.invocation),
      hidden),
    parts.olderPager(answer.data?.next),
  ];
}
