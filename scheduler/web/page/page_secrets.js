// The names of secrets, and which functions use them. No request returns a secret's value.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const users = (s) => (s.functions === 0 ? h("span.quiet", "unused") : [s.used_by, s.functions > 1 && h("small", ` (${format.count(s.functions)} in all)`)]);

export function secretList() {
  const answer = live.queried("secrets", {}, { all: "skep secret list", everyMs: 10000 });
  const heading = parts.heading("Secrets", { below: "Values are never shown.", commands: ["skep secret set NAME --file FILE"] });
  if (!answer.data) return [heading, parts.missing(answer, "function.read")];
  const all = answer.data.items.filter((s) => route.shows(s.name) && parts.matches(s.name));
  return [
    heading,
    parts.toolbar(parts.field("q", "Find a secret")),
    parts.listCard("Secrets", [
      { title: "Secret", cell: (s) => h("span.name", s.name) },
      { title: "Version", class: "number", cell: (s) => s.version },
      { title: "Set", class: "wide", cell: (s) => [parts.ago(s.set_ms), h("small", ` by ${format.user(s.set_by)}`)] },
      { title: "Used by", cell: users },
    ], all.sort((a, b) => a.name.localeCompare(b.name)), (s) => `${s.name} ${s.version}`, "No secret matches."),
  ];
}
