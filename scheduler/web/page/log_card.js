// The live log of an application, a function, an instance or an invocation, with its search and its download.

import { h } from "./dom.js";
import { downloadButton } from "./download.js";
import * as format from "./format.js";
import { LINES_MAX, log as followLog } from "./log_stream.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { colored, cut } from "./text.js";

const CHARACTERS_SHOWN = 1000; // of a line
const SINCE = [["", "Any time"], ["900000", "Last 15 min"], ["3600000", "Last hour"], ["86400000", "Last 24 h"]];

// Lines do not change, and coloring hundreds of them each second would be wasted.
const drawn = new WeakMap();

function line(row, found) {
  const { number, time, instance, node, text, function: source } = row;
  const long = text.length > CHARACTERS_SHOWN;
  if (long || !drawn.has(row)) {
    drawn.set(row, h("div", { key: number },
      h("time", { title: time }, time ? format.moment(Date.parse(time)) : "--:--:--"), " ",
      h("a.info.toned", { href: route.to("instances", instance), title: `${instance} on ${node}`, tabindex: -1 }, instance.slice(-4)), " ",
      source && [h("span.quiet", source.split("/").at(-1)), " "],
      h("span", { class: /error|exception|traceback|fatal|panic/i.test(text) && "bad toned" },
        cut(text, { characters: CHARACTERS_SHOWN, draw: (shown) => colored(shown, found) }))));
  }
  return drawn.get(row);
}

function lines(all, found, numbered) {
  return h("div.log", { tabindex: 0, role: "group", "aria-label": "Lines" }, h("div", all.map((row, i) => [
    numbered && row.attempt > 0 && row.attempt !== all[i - 1]?.attempt && h("h3", { key: row.number }, `Attempt ${row.attempt}`),
    line(row, found),
  ])));
}

function empty(log, filtered) {
  if (log.problem?.status === 404) return parts.quiet(filtered ? "No line matches." : "No log lines.");
  if (log.problem || !log.answered) return parts.missing(log, "log.read");
  return parts.quiet(filtered ? "No line matches." : `No log lines${log.open ? " yet" : ""}.`);
}

// path: of the log. name: for the file. version: as in log_stream.js. attempts: how many there are to choose from.
// members: an application's functions. A stream has only those that existed when it began.
export function logCard({ path, name, version, members, attempts = 0, tall = false }) {
  const { find = "", since = "", attempt = "" } = route.current().filters;
  const selection = () => ({ grep: find, attempt, since_ms: Number(since) > 0 && Date.now() - Number(since) });
  const address = (follow) => path + route.query({ ...selection(), follow, tail_lines: LINES_MAX });
  const log = followLog(JSON.stringify([path, members, find, since, attempt]), address, version);
  const numbers = Array.from({ length: Math.min(attempts, parts.ROWS) }, (_, i) => String(attempts - i));
  return h("section.card", { key: "Log", "aria-label": "Log", class: tall && "tall" },
    h("div.card-head", h("h2", "Log"), log.open && log.answered && parts.badge("good", "live")),
    log.problem?.status !== 403 && parts.toolbar(
      parts.field("find", "Search the log", { whole: true }),
      attempts > 1 && parts.choice("attempt", "Attempt", [["", "All attempts"], ...numbers.map((n) => [n, `Attempt ${n}`])]),
      parts.choice("since", "Lines since", SINCE),
      downloadButton(() => `${path}/download${route.query(selection())}`, `${name}${attempt && `-attempt-${attempt}`}.log`)),
    log.notes.map((note) => h("p.quiet", cut(note))),
    log.lines.length >= LINES_MAX && parts.quiet(`These are the latest ${LINES_MAX} lines. The download has all.`),
    log.lines.length > 0 ? lines(log.lines, find, attempts > 0) : empty(log, find || since));
}
