// All functions, the unhealthy ones first.

import { h } from "./dom.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as usage from "./usage.js";

const FILTERS = [
  ["", "all", () => true],
  ["unwell", "unhealthy", (f) => f.tone === "bad" || f.tone === "warn"],
  ["running", "running", (f) => f.instances > 0],
  ["idle", "idle", (f) => f.state === "idle"],
];

export const matching = (functions, text = "") => functions.filter((f) => f.name.includes(text.toLowerCase()));

export function functionList({ filters, functions }) {
  if (!functions) return [parts.heading("Functions"), parts.missing(live.topic("functions"), "function.read")];
  const [found, hidden] = parts.withoutInternal(matching(functions, filters.q));
  const [, , chosen] = FILTERS.find(([value]) => value === filters.state) ?? FILTERS[0];
  const [rows, pager] = parts.paged(usage.sorted(found.filter(chosen), filters.sort));
  const none = `No function matches.${/^[vi]-/.test(filters.q) ? " To open an invocation or an instance, enter its whole ID." : ""}`;
  return [
    parts.heading("Functions"),
    parts.toolbar(parts.chips("state", FILTERS.map(([value, text, holds]) => [value, text, found.filter(holds).length]))),
    h("div.card", rows.length > 0 ? usage.functionTable(rows, { sortable: true }) : parts.quiet(none), hidden),
    pager,
  ];
}
