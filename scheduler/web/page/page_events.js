// Events: what the leader has decided, the newest first.

import { decisions, newestFirst, toneOf } from "./decisions.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const EVENTS_MAX = 1000;

export function eventList({ filters }) {
  const answer = live.asked(route.api("why", "", { subject: filters.subject, namespace: !filters.subject && route.namespace(), limit: EVENTS_MAX }));
  const found = newestFirst(answer.data?.items ?? []).filter((row) => parts.matches(`${row.subject} ${row.decision}`));
  const problems = found.filter((row) => ["bad", "warn"].includes(toneOf(row)));
  const [rows, pager] = parts.paged(filters.show === "problems" ? problems : found);
  const none = answer.data?.items.length > 0 && rows.length === 0;
  const span = answer.data?.items.length >= EVENTS_MAX ? `latest ${format.count(EVENTS_MAX)} decisions` : "decisions since its election";
  return [
    parts.heading("Events", { below: `The leader's ${span}.` }),
    parts.toolbar(parts.chips("show", [["", "all", found.length], ["problems", "problems", problems.length]]),
      parts.field("subject", "Function, node or id", { whole: true }), parts.field("q", "Search text")),
    h("div.card", !answer.data ? parts.missing(answer, "function.read") : none ? parts.quiet("No event matches.") : decisions(rows, 300)),
    pager,
  ];
}
