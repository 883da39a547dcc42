// A function's settings and the difference between two revisions, as the leader lists them from the manifest's table.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const TONES = { added: "good", removed: "bad", changed: "info" };

const value = (text, sensitive) => (sensitive ? h("span.quiet", "hidden") : h("span.setting", cut(text)));

export function settingsCard(f) {
  const answer = live.asked(route.functionApi(f.name, "settings"));
  const rows = answer.data?.items.filter((s) => parts.matches(s.key, s.value));
  return parts.card("Settings", h("small", `revision ${format.short(f.revision)}, with defaults`),
    parts.toolbar(parts.field("q", "Find a setting")),
    f.scale_overrides && parts.quiet(`Scaling is overridden: ${f.scale_overrides}.`),
    !rows && parts.missing(answer, "function.read"),
    rows?.length === 0 && parts.quiet("No setting matches."),
    rows && h("dl.settings", rows.map((s) => h("div", { key: s.key }, h("dt", s.key), h("dd", value(s.value, s.sensitive))))),
    parts.command(`skep function show ${f.name}`));
}

// revisions: the newest first. Unless the address names others, it compares the canary or current revision with the one before.
export function differenceCard(f, revisions) {
  if (revisions.length < 2) return null;
  const { filters } = route.current();
  const to = filters.to ?? f.canary_revision ?? f.revision;
  const older = revisions[revisions.findIndex((r) => r.revision === to) + 1] ?? revisions.find((r) => r.revision !== to);
  const from = filters.from ?? (to === f.canary_revision ? f.revision : older.revision);
  const text = (r) => `${format.short(r.revision)}${r.revision === f.revision ? " (current)" : r.canary ? " (canary)" : ""}`;
  const choice = (filter, label, chosen) => parts.choice(filter, label, revisions.map((r) => [r.revision, text(r)]), chosen);
  const answer = live.asked(route.functionApi(f.name, "diff", { from, to }), { everyMs: Infinity });
  const rows = answer.data?.items;
  return parts.card("Difference", null,
    parts.toolbar("From", choice("from", "From revision", from), "to", choice("to", "To revision", to)),
    !rows && parts.missing(answer, "function.read"),
    rows?.length === 0 && parts.quiet("No setting differs, and the code is the same."),
    rows?.length > 0 && parts.table("Difference", [
      { title: "Key", cell: (d) => h("span.setting", d.key) },
      { title: "Change", cell: (d) => parts.badge(TONES[d.change] ?? "idle", d.change) },
      { title: "From", class: "text", cell: (d) => d.change !== "added" && value(d.from, d.sensitive) },
      { title: "To", class: "text", cell: (d) => d.change !== "removed" && value(d.to, d.sensitive) },
    ], rows, (d) => d.key));
}
