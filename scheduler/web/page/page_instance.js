// Instances: the table of those of a function or a node, and the page with the log of one.

import { whyCard } from "./decisions.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { logCard } from "./log_card.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const TONES = { ready: "good", starting: "info" };

// where: a column that says whose the instance is, or where it runs.
export function instanceTable(instances, where) {
  if (instances.length === 0) return parts.quiet("No instances are running.");
  const [rows, pager] = parts.paged(instances);
  return [parts.table("Instances", [
    { title: "Instance", cell: (i) => [parts.instanceLink(i.instance), i.sandbox && h("small", " sandbox")] },
    where,
    { title: "State", cell: (i) => [parts.badge(TONES[i.state] ?? "idle", i.state), i.notice && h("small", ` ${i.notice}`)] },
    { title: "Revision", class: "wide", cell: (i) => [parts.revision(i.revision), i.canary && [" ", h("small", "canary")]] },
    { title: "Busy", class: "number", cell: (i) => [i.running, h("small", `/${i.concurrency}`)] },
    { title: "Memory", class: "number wide", cell: (i) => format.bytes(i.memory_bytes) },
  ], rows, (i) => i.instance), pager];
}

export function oneInstance({ name }) {
  return [
    parts.heading(name, { back: "Functions", below: "An instance's log stays on its node after the instance exits." }),
    logCard({ path: `${route.api("instances", name)}/logs`, name, tall: true }),
    whyCard(name),
  ];
}
