// The live log of a function or of an invocation.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";

const line = ({ number, time, instance, node, text }) => h("div", { key: number },
  h("time", time ? format.clock(Date.parse(time)) : "--:--:--"), " ",
  h("span.info.toned", { title: `${instance} on ${node}` }, instance.slice(-4)), " ",
  h("span", { class: /error|exception|traceback|fatal|panic/i.test(text) && "bad toned" }, text));

// The arguments are those of live.log.
export function logCard(address, version) {
  const log = live.log(address, version);
  const empty = log.problem && log.problem.status !== 404 ? parts.missing(log, "log.read") : parts.quiet("No log lines yet.");
  return parts.card("Log", log.open && parts.badge("good", "live"),
    log.notes.map((note) => parts.quiet(note)),
    log.lines.length > 0 ? h("div.log", { tabindex: 0, role: "group", "aria-label": "Lines" }, h("div", log.lines.map(line))) : empty);
}
