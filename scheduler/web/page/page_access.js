// Access: the review of bindings and API tokens, the most urgent first, and the API tokens.

import { h } from "./dom.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const ASK_MS = 30000;
const LIST_TOKENS = "skep token list";

function due(r) {
  if (r.overdue) return parts.badge("warn", "overdue");
  return r.due_ms > 0 ? parts.until(r.due_ms) : "expires first";
}

function reviewed(r) {
  return r.reviewed_ms > 0 ? [parts.ago(r.reviewed_ms), ` by ${r.reviewed_by}`, r.self_reviewed && " (self)"] : "never";
}

// A role in the cluster holds in every namespace.
const isShown = (r) => (r.scope === "cluster" || route.shows(`${r.scope}/`)) && parts.matches(r.user, r.role, r.scope);

function tokensCard() {
  const all = live.queried("api_tokens", {}, { all: LIST_TOKENS, everyMs: ASK_MS }).data?.items ?? [];
  const [rows, rest] = parts.first(all.filter(isShown).sort((a, b) => a.until_ms - b.until_ms), LIST_TOKENS);
  return rows.length > 0 && parts.card("API tokens", null, parts.table("API tokens", [
    { title: "Token", cell: (k) => [h("span.name", k.token), k.kind && k.kind !== "token" && h("small", ` ${k.kind}`)] },
    { title: "Role", cell: (k) => `${k.role} in ${k.scope}` },
    { title: "State", class: "wide", cell: (k) => parts.badge(k.state === "active" ? "good" : "warn", k.state) },
    { title: "Created", class: "wide", cell: (k) => [parts.ago(k.created_ms), h("small", ` by ${k.by}`)] },
    { title: "Expires", class: "number", cell: (k) => parts.until(k.until_ms) },
  ], rows, (k) => k.user), rest);
}

export function accessList() {
  const answer = live.asked(`${route.api("access")}/review`, { all: "skep access review", everyMs: ASK_MS });
  if (!answer.data) return [parts.heading("Access"), parts.missing(answer, "access.read")];
  const all = answer.data.items.filter(isShown);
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
        { title: "Last use", class: "wide", cell: (r) => parts.ago(r.used_ms, "none noted") },
        { title: "Confirmed", class: "wide", cell: reviewed },
        { title: "Due", cell: due },
      ], shown, (r) => r.id),
      parts.command("skep access keep ID --reason TEXT")),
    pager,
    tokensCard(),
  ];
}
