// One invocation: a durable one with its attempts and its input or output, or a call, of which the leader
// knows only if it failed. Both have a log.

import * as actions from "./actions.js";
import * as api from "./api.js";
import { buttons } from "./buttons.js";
import { whyCard } from "./decisions.js";
import { h } from "./dom.js";
import { downloadButton } from "./download.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { logCard } from "./log_card.js";
import { failureCode } from "./page_failures.js";
import { state } from "./page_invocations.js";
import * as parts from "./parts.js";
import { lacksFor } from "./permissions.js";
import * as route from "./route.js";
import { cut } from "./text.js";
import * as view from "./view.js";

const BYTES_SHOWN = 64 << 10;
const TONES = { running: "info", done: "good", failed: "bad", lost: "warn" };

const path = (id, part) => `${route.api("invocations", id)}/${part}`;
const log = (id, options) => logCard({ path: path(id, "logs"), name: id, tall: true, ...options });
const errorCard = (title, message) => parts.card(title, null, h("pre", cut(message, { characters: 1000, lines: 12 })));
const trace = (id) => id && h("span.mono", id);
const when = (ms) => ms > 0 && format.date(ms);

function attemptsCard(v) {
  const answer = live.asked(path(v.invocation, "attempts"));
  const rows = answer.data?.items;
  const took = (a) => (a.started_ms > 0 ? format.duration(1000 * Math.max(0, (a.ended_ms || Date.now()) - a.started_ms)) : format.NOTHING);
  const number = (a) => h("a.inline", { href: route.filtered({ attempt: a.attempt }), title: "Show its log" }, `Attempt ${a.attempt}`);
  const result = (a) => [parts.badge(TONES[a.state] ?? "idle", a.state), " ", cut(a.message || (a.state === "failed" ? a.code : ""), { characters: 120 })];
  return parts.card("Attempts", null,
    !rows && parts.missing(answer, "function.read"),
    rows?.length === 0 && parts.quiet("No attempt has started."),
    rows?.length > 0 && parts.table("Attempts", [
      { title: "Attempt", class: "whole", cell: number },
      { title: "Result", class: "text", cell: result },
      { title: "Started", class: "wide", cell: (a) => a.started_ms > 0 && parts.moment(a.started_ms) },
      { title: "Instance", class: "wide whole", cell: (a) => [a.instance && parts.instanceLink(a.instance), a.node && [" on ", parts.nodeLink(a.node)]] },
      { title: "Revision", class: "wide", cell: (a) => parts.revision(a.revision) },
      { title: "Duration", class: "number", cell: took },
    ], rows, (a) => a.attempt));
}

// The text of an input or output; null if it is not text. The beginning of a longer one may end inside a character.
async function loadText(address) {
  const bytes = await api.getStart(address, BYTES_SHOWN);
  try {
    return { text: new TextDecoder("utf-8", { fatal: true }).decode(bytes, { stream: bytes.byteLength === BYTES_SHOWN }) };
  } catch {
    return { text: null };
  }
}

// title: "Input" or "Output". Reading it is audited, so it is fetched only on request, and once.
function payloadCard(v, title, bytes) {
  const which = title.toLowerCase();
  const address = path(v.invocation, which);
  const size = h("small", format.bytes(bytes));
  if (lacksFor("payload.read", v)) return parts.card(title, size, parts.lacks("payload.read"));
  const answer = view.get(which) && live.asked(address, { everyMs: Infinity, load: loadText });
  const text = answer?.data?.text;
  return parts.card(title, size,
    parts.toolbar(
      h("button.plain", { type: "button", "aria-expanded": String(Boolean(answer)), onclick: () => view.set(which, !answer) },
        `${answer ? "Hide" : "Show"} ${which}`),
      downloadButton(() => address, `${v.invocation}-${which}.dat`)),
    answer && !answer.data && parts.missing(answer, "payload.read"),
    text === null && parts.quiet(`The ${which} is not text. Download it instead.`),
    text === "" && parts.quiet(`The ${which} is empty.`),
    text && h("pre.output", { tabindex: 0, role: "group", "aria-label": "Text" }, text),
    text && bytes > BYTES_SHOWN && parts.quiet(`These are the first ${format.bytes(BYTES_SHOWN)}. The download has all.`));
}

function durable(v) {
  return [
    parts.heading(v.invocation, { back: "Invocations", beside: state(v), actions: buttons(actions.cancel(v), actions.redrive(v)) }),
    v.message && errorCard(v.state === "canceled" ? "Canceled" : `Last error: ${v.code}`, v.message),
    v.state === "done" && payloadCard(v, "Output", v.output_bytes),
    !["done", "canceled"].includes(v.state) && v.payload_bytes > 0 && payloadCard(v, "Input", v.payload_bytes),
    attemptsCard(v),
    log(v.invocation, { version: `${v.state} ${v.attempts}`, attempts: v.attempts }),
    h("div.columns",
      parts.card("Details", null, parts.facts([
        ["Function", parts.functionLink(v.function)],
        ["Sandbox", v.sandbox],
        ["May end", v.notice && `in ${format.span(v.ends_in_ms)}: ${v.notice}`],
        ["Held", v.held],
        ["Spawned by", v.tenant],
        ["Parent", v.parent && parts.invocationLink(v.parent)],
        ["Trace ID", trace(v.trace_id)],
        ["Key", v.key],
        ["Priority", v.priority],
        ["Input", format.bytes(v.payload_bytes)],
        ["Schedule", v.schedule],
        ["Scheduled for", when(v.scheduled_ms)],
        ["Spawned", when(v.created_ms)],
        ["Not before", when(v.not_before_ms)],
        ["Deadline", when(v.deadline_ms)],
        ["Finished", when(v.ended_ms)],
        ["Kept until", when(v.expires_ms)],
      ]), parts.command(`skep result ${v.invocation}`)),
      whyCard(v.invocation)),
  ];
}

function failedCall(c) {
  return [
    parts.heading(c.invocation, { back: "Invocations", beside: parts.badge("bad", c.durable ? "failed attempt" : "failed call") }),
    errorCard(`Error: ${failureCode(c)}`, c.message || "No message, or none that you may read."),
    log(c.invocation),
    h("div.columns",
      parts.card("Details", null, parts.facts([
        ["Function", parts.functionLink(c.function)],
        ["Failed", when(c.time_ms)],
        ["Duration", c.instance && format.duration(c.duration_us)],
        ["Instance", c.instance && [parts.instanceLink(c.instance), " on ", parts.nodeLink(c.node)]],
        ["Revision", c.revision && parts.revision(c.revision)],
        ["Trace ID", trace(c.trace_id)],
      ])),
      whyCard(c.invocation)),
  ];
}

export function oneInvocation({ name }) {
  const answer = live.asked(route.api("invocations", name));
  if (answer.data) return durable(answer.data);
  const heading = parts.heading(name, { back: "Invocations" });
  if (answer.problem?.status !== 404) return [heading, parts.missing(answer, "function.read")];
  const failures = live.asked(route.api("failures", "", { invocation: name }));
  if (!failures.data && !failures.problem) return [heading, parts.missing(failures)];
  if (failures.data?.items.length > 0) return failedCall(failures.data.items[0]);
  return [heading, parts.quiet("No durable invocation or recent failed call has this ID. A call that succeeded leaves only its log."), log(name)];
}
