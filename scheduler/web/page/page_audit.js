// The audit log, newest first. Each read adds a record to it, so this page is not live.

import * as api from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as permissions from "./permissions.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const RECORDS_SHOWN = 100;
const READS_MAX = 8; // for one page: the leader answers from one segment of the log at a time
const SINCE = [["", "Any time"], ["3600000", "Last hour"], ["86400000", "Last 24 h"], ["604800000", "Last 7 days"]];

// {items, next}. next: the `after` of the older records; "" if there are none.
async function load({ since, after, ...selection }) {
  const since_ms = Number(since) > 0 && Date.now() - Number(since);
  const items = [];
  let next = after;
  for (let reads = 0; reads < READS_MAX && items.length < RECORDS_SHOWN && (reads === 0 || next); reads++) {
    const page = await api.get(route.api("queries", "audit", { ...selection, since_ms, after: next, newest: true, limit: RECORDS_SHOWN - items.length }));
    items.push(...page.items);
    next = page.message;
  }
  return { items, next };
}

function records({ user, action, object, since, after }) {
  // Without a name, the leader lists the records of the namespaces that the user may read.
  const name = route.namespace() || (permissions.lacks("audit.read") ? "" : "cluster");
  const selection = { name, user, action, object, since, after };
  return permissions.settled() ? live.asked(route.api("queries", "audit", selection), { everyMs: Infinity, load: () => load(selection) }) : {};
}

export function auditList({ filters }) {
  const answer = records(filters);
  const rows = answer.data?.items;
  const result = (r) => [r.code === "OK" ? "OK" : h("span.bad.toned", r.code), r.count > 1 && h("small", ` ×${format.count(r.count)}`)];
  return [
    parts.heading("Audit log", {
      below: "Who did what, newest first. Each read of this log is recorded too.",
      actions: h("button.plain", { type: "button", onclick: live.refresh }, "Refresh"),
    }),
    parts.toolbar(parts.field("user", "User", { whole: true }), parts.field("action", "Action", { whole: true }),
      parts.field("object", "Object", { whole: true }), parts.choice("since", "Records since", SINCE)),
    h("div.card",
      !rows && parts.missing(answer, "audit.read or access.read"),
      rows?.length === 0 && parts.quiet(answer.data.next ? "No record matches in this part of the log." : "No record matches."),
      rows?.length > 0 && parts.table("Audit log", [
        { title: "Time", cell: (r) => parts.moment(r.time_ms) },
        { title: "User", cell: (r) => h("span.name", { title: r.address }, format.user(r.who)) },
        { title: "Action", cell: (r) => r.action },
        { title: "Object", class: "text", cell: (r) => [cut(r.object, { characters: 100 }), " ", h("small", cut(r.detail, { characters: 255 }))] },
        { title: "Result", class: "number", cell: result },
      ], rows, (r) => r.number)),
    parts.olderPager(answer.data?.next),
  ];
}
