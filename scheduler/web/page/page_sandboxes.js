// Open sandboxes and shells, newest first, and saved sandboxes. An open one is a durable invocation that holds an instance.

import * as actions from "./actions.js";
import { button } from "./buttons.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const SAVED_MAX = 50;
const TONES = { running: "good", waiting: "warn" };

function savedCard() {
  const answer = live.queried("saved", {}, { all: "skep saved list", everyMs: 10000 });
  const all = (answer.data?.items ?? []).filter((s) => route.shows(`${s.namespace}/`) && parts.matches(s.name, s.function, s.owner));
  const newest = all.sort((a, b) => b.saved_ms - a.saved_ms).slice(0, SAVED_MAX);
  return all.length > 0 && parts.card("Saved sandboxes", null, [
    parts.table("Saved sandboxes", [
      { title: "Name", cell: (s) => cut(s.name) },
      { title: "Owner", cell: (s) => cut(s.owner) },
      { title: "Function", class: "wide", cell: (s) => cut(s.function) },
      { title: "Saved", class: "wide", cell: (s) => parts.ago(s.saved_ms) },
      { title: "Size", class: "number", cell: (s) => format.bytes(s.bytes) },
    ], newest, (s) => `${s.namespace} ${s.owner} ${s.name}`),
    all.length > SAVED_MAX && parts.quiet(`These are the newest of ${all.length}. Search for a name to find the others.`),
  ]);
}

function state(s) {
  if (!s.notice) return parts.badge(TONES[s.state] ?? "idle", s.state);
  return [parts.badge("warn", `may end in ${format.span(s.ends_in_ms)}`), h("small.wide", ` ${s.notice}`)];
}

export function sandboxList() {
  const answer = live.asked(route.api("sandboxes"), { all: "skep sandbox list" });
  const heading = parts.heading("Sandboxes", { below: "Each sandbox, shell or remote deploy holds an instance for its owner." });
  if (!answer.data) return [heading, parts.missing(answer, "function.read")];
  const [all, hidden] = parts.withoutInternal(answer.data.items.filter((s) => route.shows(s.function) && parts.matches(s.function, s.tenant)));
  return [
    heading,
    parts.toolbar(parts.field("q", "Function, owner or name")),
    parts.listCard("Sandboxes", [
      { title: "Sandbox", cell: (s) => [parts.invocationLink(s.invocation), h("small.wide", ` ${s.name || s.sandbox}`)] },
      { title: "Function", cell: (s) => parts.functionLink(s.function) },
      { title: "Owner", class: "text", cell: (s) => s.tenant },
      { title: "State", cell: state },
      { title: "Instance", class: "wide whole", cell: (s) => s.instance && [parts.instanceLink(s.instance), " on ", parts.nodeLink(s.node)] },
      { title: "Memory", class: "number wide", cell: (s) => (s.memory_bytes > 0 ? format.bytes(s.memory_bytes) : format.NOTHING) },
      { title: "Created", class: "number wide", cell: (s) => parts.ago(s.created_ms) },
      { title: "Time left", class: "number wide", cell: (s) => format.span(s.left_ms) },
      { title: "Action", class: "number", cell: (s) => [button(actions.renewSandbox(s)), " ", button(actions.endSandbox(s))] },
    ], all.reverse(), (s) => s.invocation, "No open sandbox matches.", hidden),
    savedCard(),
  ];
}
