// Shared volumes, and the functions that mount each.

import { h } from "./dom.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const REVISIONS = {
  canary: ", canary",
  serving: ", by an earlier revision that still serves",
  running: ", by an earlier revision that still runs work",
  unknown: ", by an earlier revision that may still run",
};

const mount = (use, index) => h("div", { key: `${use.function} ${index}` }, parts.functionLink(use.function),
  h("small", ` ${use.writable ? "writable" : "read-only"}${use.volume === "*" ? ", with all volumes" : ""}${REVISIONS[use.revision] ?? ""}`));

export function volumeList() {
  const answer = live.asked(route.api("shared-volumes"), { everyMs: 10000 });
  const heading = parts.heading("Volumes", { below: "The shared volumes that functions mount. Their files and sizes are known only to the shared filesystem." });
  if (!answer.data) return [heading, parts.missing(answer, "function.read")];
  const volumes = new Map();
  for (const use of answer.data.items.filter((u) => route.shows(u.function) && parts.matches(u.volume, u.function))) {
    const key = `${use.namespace}/${use.volume}`;
    if (!volumes.has(key)) volumes.set(key, { ...use, key, uses: [] });
    volumes.get(key).uses.push(use);
  }
  for (const v of volumes.values()) {
    if (v.volume !== "*") v.uses.push(...answer.data.items.filter((u) => u.volume === "*" && u.namespace === v.namespace));
  }
  return [
    heading,
    parts.toolbar(parts.field("q", "Volume or function")),
    parts.listCard("Volumes", [
      { title: "Volume", cell: (v) => h("span.name", v.volume) },
      { title: "Namespace", cell: (v) => v.namespace },
      { title: "Mounted by", class: "text", cell: (v) => v.uses.map(mount) },
    ], [...volumes.values()].sort((a, b) => a.key.localeCompare(b.key)), (v) => v.key, "No mounted volume matches."),
  ];
}
