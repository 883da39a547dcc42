// Durable invocations: what waits, what runs on which attempt, which are dead and why.

import { meter } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { logCard } from "./log_card.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const ATTEMPTS_DRAWN = 8;
const TONES = { queued: "warn", delayed: "idle", running: "info", ending: "info", done: "good", dead: "bad", canceled: "idle" };

const state = (v) => parts.badge(TONES[v.state] ?? "idle", v.state === "dead" ? "dead letter" : v.state);
const lifeMs = (v) => Math.max(0, (v.ended_ms || Date.now()) - v.created_ms);

// A mark for each attempt. All but the last have failed, or there would be no next one.
function attempts(v) {
  const last = { done: "good", running: "info", ending: "info", canceled: "idle" }[v.state] ?? "bad";
  const drawn = Math.min(v.attempts, ATTEMPTS_DRAWN);
  return h("span.marks", { role: "img", "aria-label": format.plural(v.attempts, "attempt") },
    Array.from({ length: drawn }, (_, i) => h("i", { class: i === drawn - 1 ? last : "bad" })),
    v.attempts > drawn && h("small", v.attempts));
}

function last(v) {
  if (v.state === "running") return [`attempt ${v.attempts} on `, parts.nodeLink(v.node)];
  if (v.state === "done") return `${format.bytes(v.output_bytes)} of output`;
  const words = v.message.split("\n")[0] || (v.code === "OK" ? "" : v.code);
  if (v.state === "delayed") return `not before ${format.date(v.not_before_ms)}${words && `: ${words}`}`;
  return words || (v.state === "queued" ? "waits for a slot" : "");
}

export function invocationList({ filters, functions }) {
  const { state: only, function: name, after } = filters;
  const answer = live.asked(route.api("invocations", "", { newest: true, limit: parts.ROWS, state: only, function: name, after }));
  const rows = answer.data?.items;
  const counted = functions?.filter((f) => !name || f.name === name);
  const count = (field) => (counted ? format.sum(counted, field) : undefined);
  const longest = Math.max(1, ...(rows ?? []).map(lifeMs));
  const columns = [
    { title: "Invocation", cell: (v) => parts.invocationLink(v.invocation) },
    { title: "Function", cell: (v) => parts.functionLink(v.function) },
    { title: "State", cell: state },
    { title: "Attempts", class: "wide", cell: attempts },
    { title: "Total time", class: "wide",
      cell: (v) => h("span.gauge", meter([lifeMs(v) / longest, TONES[v.state]]), h("small", format.duration(lifeMs(v) * 1000))) },
    { title: "Detail", class: "wide words", cell: last },
    { title: "Age", class: "number", cell: (v) => h("time", { title: format.date(v.created_ms) }, format.age(v.created_ms)) },
  ];
  const redrive = only === "dead" && rows?.length > 0 && rows[0].function === name && `skep dead redrive --function ${name}`;
  return [
    parts.heading("Invocations", { below: "Durable invocations, newest first. Calls are not listed.", commands: [redrive] }),
    parts.toolbar(
      parts.chips("state", [["", "all"], ["queued", "queued"], ["delayed", "delayed"], ["running", "running", count("durable_running")],
        ["dead", "dead letters", count("dead")], ["done", "done"], ["canceled", "canceled"]]),
      parts.field("function", "Function name", { whole: true })),
    h("div.card",
      !rows && parts.missing(answer, "function.read"),
      rows?.length === 0 && parts.quiet("No invocation matches."),
      rows?.length > 0 && parts.table("Invocations", columns, rows, (v) => v.invocation)),
    h("nav.pager", { "aria-label": "Pages" },
      after && h("a.inline", { href: route.filtered({}) }, "Newest"),
      answer.data?.next && h("a.inline", { href: route.filtered({ after: answer.data.next }) }, "Older")),
  ];
}

export function oneInvocation({ name }) {
  const answer = live.asked(route.api("invocations", name));
  const v = answer.data;
  if (!v) return [parts.heading(name, { back: "Invocations" }), parts.missing(answer, "function.read")];
  const when = (ms) => ms > 0 && format.date(ms);
  const commands = [`skep result ${v.invocation}`, v.state === "dead" && `skep dead redrive ${v.invocation}`, !v.ended_ms && `skep cancel ${v.invocation}`];
  return [
    parts.heading(v.invocation, { back: "Invocations", beside: state(v), commands }),
    v.message && parts.card(`Last error: ${v.code}`, null, h("pre", v.message)),
    h("div.columns",
      parts.card("Details", null, parts.facts([
        ["Function", parts.functionLink(v.function)],
        ["Attempts", v.attempts > 0 ? attempts(v) : "none yet"],
        ["Node", v.node && parts.nodeLink(v.node)],
        ["Held", v.held],
        ["Spawned by", v.tenant],
        ["Key", v.key],
        ["Priority", v.priority],
        ["Input", format.bytes(v.payload_bytes)],
        ["Output", v.state === "done" && format.bytes(v.output_bytes)],
        ["Spawned", when(v.created_ms)],
        ["Not before", when(v.not_before_ms)],
        ["Deadline", when(v.deadline_ms)],
        ["Finished", when(v.ended_ms)],
        ["Kept until", when(v.expires_ms)],
      ])),
      parts.whyCard(v.invocation)),
    logCard((parameters) => route.api(`invocations/${v.invocation}/logs`, "", parameters), v.state),
  ];
}
