// Access: the review of bindings and API tokens, the most urgent first.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const ASK_MS = 30000;

const ago = (ms, never) => (ms > 0 ? h("time", { title: format.date(ms) }, `${format.age(ms)} ago`) : never);

function due(r) {
  if (r.overdue) return parts.badge("warn", "overdue");
  return r.due_ms > 0 ? h("time", { title: format.date(r.due_ms) }, `in ${format.span(r.due_ms - Date.now())}`) : "expires first";
}

function reviewed(r) {
  return r.reviewed_ms > 0 ? [ago(r.reviewed_ms), ` by ${r.reviewed_by}`, r.self_reviewed && " (self)"] : "never";
}

export function accessList({ filters }) {
  const answer = live.asked(`${route.api("access")}/review`, { all: true, everyMs: ASK_MS });
  if (!answer.data) return [parts.heading("Access"), parts.missing(answer, "access.read")];
  const wanted = filters.q?.toLowerCase() ?? "";
  const all = answer.data.items.filter((r) => [r.user, r.role, r.scope].some((text) => text.includes(wanted)));
  const [shown, pager] = parts.paged(all.toSorted((a, b) => (a.due_ms || Number.MAX_VALUE) - (b.due_ms || Number.MAX_VALUE)));
  return [
    parts.heading("Access", { below: "Confirm each binding and API token that is still needed, and revoke the rest." }),
    parts.toolbar(parts.field("q", "Find a user, role or scope")),
    parts.card("Review", null,
      shown.length === 0 && parts.quiet("No binding or API token matches."),
      shown.length > 0 && parts.table("Review", [
        { title: "ID", cell: (r) => h("span.mono", r.id) },
        { title: "User", cell: (r) => h("span.name", { title: r.reason }, r.user) },
        { title: "Role", cell: (r) => `${r.role} in ${r.scope}` },
        { title: "Last use", class: "wide", cell: (r) => ago(r.used_ms, "none noted") },
        { title: "Confirmed", class: "wide", cell: reviewed },
        { title: "Due", cell: due },
      ], shown, (r) => r.id),
      parts.command("skep access keep ID --reason TEXT")),
    pager,
  ];
}
