// Cron schedules, the next one first.

import * as actions from "./actions.js";
import { button } from "./buttons.js";
import { h } from "./dom.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const next = (s) => s.next_ms || Number.MAX_VALUE;

export function scheduleList() {
  const answer = live.queried("schedules", {}, { all: "skep schedule list", everyMs: 10000 });
  const heading = parts.heading("Schedules", { below: "Each run of a schedule is a durable invocation." });
  if (!answer.data) return [heading, parts.missing(answer, "function.read")];
  const all = answer.data.items.filter((s) => route.shows(s.function) && parts.matches(s.function, s.schedule));
  return [
    heading,
    parts.toolbar(parts.field("q", "Find a schedule")),
    parts.listCard("Schedules", [
      { title: "Schedule", cell: (s) => [parts.functionLink(s.function), h("small", ` ${s.schedule}`)] },
      { title: "Cron", class: "text", cell: (s) => [h("code", s.cron), h("small", ` ${s.timezone}`)] },
      { title: "Overlap", class: "wide", cell: (s) => s.overlap },
      { title: "Last run", class: "wide",
        cell: (s) => (s.last_ms > 0 ? h("a.inline", { href: route.to("invocations", "", { function: s.function }) }, parts.ago(s.last_ms)) : "never") },
      { title: "Next run", class: "number", cell: (s) => (s.next_ms > Date.now() ? parts.until(s.next_ms) : s.next_ms > 0 ? "due" : "never") },
      { title: "Action", class: "number", cell: (s) => button(actions.runSchedule(s)) },
    ], all.sort((a, b) => next(a) - next(b)), (s) => `${s.function} ${s.schedule}`, "No schedule matches."),
  ];
}
