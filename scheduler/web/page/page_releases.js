// Releases: the canary releases with the figures of both revisions, and who changed which function.

import * as actions from "./actions.js";
import { buttons } from "./buttons.js";
import { meter } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const OPEN_SHOWN = 50;
const ENDED_SHOWN = 20;
const CHANGES_SHOWN = 100;
const LIST_ALL = "skep release status";
const TONES = { starting: "info", running: "info", held: "warn", promoting: "good", rolling_back: "bad", promoted: "good", rolled_back: "bad" };
const CHANGES = { deploy: "deployed", rollback: "rolled back to", restart: "restarted", promote: "promoted", abort: "aborted" };

const state = (r) => parts.badge(TONES[r.state] ?? "idle", r.state.replace("_", " "));

function sides(r) {
  const side = (name, prefix) => ({ name, ...Object.fromEntries(["revision", "calls", "failures", "p50_us", "p99_us", "instances"]
    .map((field) => [field, r[prefix + field]])) });
  const took = (us) => (us > 0 ? format.duration(us) : format.NOTHING);
  const failed = (s) => (s.failures > 0 ? h("span.bad.toned", `${format.count(s.failures)} (${format.percent(s.failures / s.calls)})`) : "0");
  return parts.table(`Revisions of ${r.function}`, [
    { title: "Revision", class: "whole", cell: (s) => [h("b", s.name), " ", parts.revision(s.revision)] },
    { title: "Calls", class: "number", cell: (s) => format.count(s.calls) },
    { title: "Failed", class: "number", cell: failed },
    { title: "p50", class: "number wide", cell: (s) => took(s.p50_us) },
    { title: "p99", class: "number", cell: (s) => took(s.p99_us) },
    { title: "Instances", class: "number wide", cell: (s) => format.count(s.instances) },
  ], [side("new", ""), side("old", "old_")], (s) => s.name);
}

export function releaseCard(r) {
  const steps = [...r.steps.split(",").filter(Boolean), "100%"].map((step, i) => [i > 0 && " → ", r.open && i + 1 === r.step ? h("b", step) : step]);
  const waits = r.state === "held" ? "you to advance, promote or abort it" : r.waits_for;
  const sentence = r.open ? waits && `Waits for ${waits}.` : r.reason;
  return h("section.card.release", { key: r.function, "aria-label": `Release of ${r.function}` },
    h("div.heading",
      h("div.named",
        h("div.title", h("h2", r.open ? "Release of " : "Last release of ", parts.functionLink(r.function)), state(r)),
        h("small", `by ${format.user(r.by)}, `, parts.ago(r.began_ms), " · steps ", steps, r.released_with && ` · with ${r.released_with}`,
          !r.open && [" · ended ", parts.ago(r.moved_ms), r.ended_by && ` by ${format.user(r.ended_by)}`])),
      r.open && buttons(r.state !== "promoting" && r.state !== "rolling_back" && actions.advance(r), r.state !== "rolling_back" && actions.promote(r),
        actions.abort(r))),
    r.open && h("div.bar", h("span", "New"), meter([r.share_milli / 1000, "info"]), h("span", h("b", `${r.share_milli / 10} %`), h("small", " of calls"))),
    sentence && h("p.quiet", cut(sentence, { characters: 300 })),
    r.error && h("p.quiet", "Last error: ", cut(r.error)),
    sides(r));
}

// of: {function} or {namespace}.
export function changesCard(of) {
  const answer = live.asked(route.api("changes", "", { ...of, limit: CHANGES_SHOWN }));
  const [rows, hidden] = answer.data && !of.function ? parts.withoutInternal(answer.data.items) : [answer.data?.items];
  return parts.card("Latest changes", null,
    !rows && parts.missing(answer, "function.read"),
    rows?.length === 0 && parts.quiet("No change is recorded."),
    rows?.length > 0 && parts.table("Latest changes", [
      { title: "When", cell: (c) => parts.ago(c.time_ms) },
      !of.function && { title: "Function", cell: (c) => parts.functionLink(c.function) },
      { title: "Change", cell: (c) => [CHANGES[c.action] ?? c.action, " ", parts.revision(c.revision)] },
      { title: "By", cell: (c) => format.user(c.by) || format.NOTHING },
    ].filter(Boolean), rows, (c) => `${c.function} ${c.time_ms} ${c.action}`),
    hidden);
}

function endedCard(ended) {
  const [rows, rest] = parts.first(ended, LIST_ALL, ENDED_SHOWN);
  const link = (r) => h("a.name", { href: route.to("functions", r.function, { tab: "deploys" }) }, r.function);
  return rows.length > 0 && parts.card("Ended releases", null, parts.table("Ended releases", [
    { title: "Function", cell: link },
    { title: "Outcome", cell: state },
    { title: "Revision", class: "wide", cell: (r) => parts.revision(r.revision) },
    { title: "Reason", class: "wide text", cell: (r) => cut(r.reason, { characters: 120 }) },
    { title: "Ended", class: "number", cell: (r) => parts.ago(r.moved_ms) },
  ], rows, (r) => r.function), rest);
}

export function releaseList() {
  const answer = live.queried("releases", {}, { all: LIST_ALL });
  const all = answer.data?.items.filter((r) => route.shows(r.function) && parts.matches(r.function));
  const [open, rest] = parts.first(all?.filter((r) => r.open).sort((a, b) => b.began_ms - a.began_ms) ?? [], LIST_ALL, OPEN_SHOWN);
  return [
    parts.heading("Releases", { below: "A canary release moves calls to a new revision in steps, and rolls it back if it fails more often." }),
    parts.toolbar(parts.field("q", "Find a release")),
    !all && parts.missing(answer, "function.read"),
    all && open.length === 0 && h("div.card", parts.quiet("No release is open. To begin one, run ", parts.command("skep deploy . --canary 10%"))),
    open.map(releaseCard),
    rest,
    endedCard(all?.filter((r) => !r.open).sort((a, b) => b.moved_ms - a.moved_ms) ?? []),
    all && changesCard({ namespace: route.namespace() }),
  ];
}
