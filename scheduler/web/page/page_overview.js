// Overview: is anything wrong, how much runs, and what was decided just now.

import { decisions, newestFirst, varied } from "./decisions.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { needList } from "./needs.js";
import { applications, applicationsAnswer, applicationTable, noApplications } from "./page_applications.js";
import { card, missing, tiles, withoutInternal } from "./parts.js";
import * as route from "./route.js";
import * as series from "./series.js";
import { status } from "./status.js";

const NEEDS_SHOWN = 6;
const APPLICATIONS_SHOWN = 8;
const DECISIONS_READ = 500;
const DECISIONS_SHOWN = 6;
const DECISIONS_OF_ONE = 2;

function needsYou(needs, elsewhere, filters) {
  const shown = filters.needs === "all" ? needs : needs?.slice(0, NEEDS_SHOWN);
  const singlePoints = live.topic("cluster").rows?.[0]?.single_points_why;
  const clusterIsWell = `The cluster and its functions are healthy${singlePoints ? `, but ${singlePoints}` : ""}.`;
  const well = live.topic("alerts").denied || route.namespace() ? "Your functions are healthy." : clusterIsWell;
  const sure = !live.doubt() && !status.lost;
  return h("section", { key: "needs", "aria-label": "Alerts" },
    h("h2.section", "Alerts ", needs?.length > 0 && h("span.bad.toned", format.count(needs.length)),
      elsewhere > 0 && h("small", " · ", h("a.inline", { href: route.filtered({ ns: "" }) }, `${format.count(elsewhere)} in other namespaces`))),
    needs ? needList(shown) : missing({}),
    needs?.length === 0 && h("div.need", { class: sure ? "good" : "idle" },
      h("div", h("h3", sure ? "No alerts" : "Unknown"), h("p", sure ? well : "There were no alerts when the cluster last responded."))),
    needs?.length > shown?.length &&
      h("p.pager", h("a.inline", { href: route.filtered({ needs: "all" }) }, `Show ${format.count(needs.length - shown.length)} more`)));
}

function applicationsCard(functions) {
  const answer = applicationsAnswer();
  if (!answer.data) return card("Applications", null, missing(answer, "function.read"));
  const [rows, hidden] = withoutInternal(applications(answer, functions));
  const all = h("a.aside", { href: route.to("applications") }, `all ${format.count(rows.length)}`);
  return card("Applications", all, rows.length > 0 ? applicationTable(rows.slice(0, APPLICATIONS_SHOWN)) : noApplications(), hidden);
}

function numbers(functions, steps) {
  const nodes = route.namespace() ? undefined : live.topic("nodes").rows?.filter((node) => node.state !== "lost");
  const promised = nodes?.length > 0 && format.sum(nodes, "cpu_reserved_millis") / (format.sum(nodes, "cpu_millis") || 1);
  return tiles(
    series.callsTile(steps),
    series.durationTile(steps),
    ["Cold starts", format.count(series.total(steps, "cold_starts")), `in ${series.range().text}`,
      `${format.count(format.sum(functions, "starting"))} in progress`],
    ["Instances", format.count(format.sum(functions, "instances")), nodes && `on ${format.plural(nodes.length, "node")}`,
      promised === false ? `of ${format.plural(functions.length, "function")}` : `${format.percent(promised)} of CPU reserved`],
    ["Durable work", format.count(format.sum(functions, "durable_queued")), "open",
      `${format.count(format.sum(functions, "durable_running"))} running · ${format.count(format.sum(functions, "dead"))} dead`]);
}

export function overview({ filters, functions, needs, needsElsewhere }) {
  const recent = series.recent();
  const steps = recent.data?.items;
  const why = live.asked(route.api("why", "", { namespace: route.namespace(), limit: DECISIONS_READ }), { everyMs: 5000 });
  return [
    h("h1.unseen", { tabindex: -1 }, "Overview"),
    needsYou(needs, needsElsewhere, filters),
    applicationsCard(functions),
    h("div.section-head", h("h2", "Activity"), series.rangeChips()),
    steps && functions && numbers(functions, steps),
    h("div.columns",
      h("div.card", steps ? [series.callsChart(steps), series.durationChart(steps), series.queueChart(steps)] : missing(recent, "function.read")),
      card("Latest decisions", h("a.aside", { href: route.to("events") }, "all events"),
        why.data ? decisions(varied(newestFirst(why.data.items), DECISIONS_OF_ONE).slice(0, DECISIONS_SHOWN), 110) : missing(why, "function.read"))),
    steps && series.resourceCharts(steps),
  ];
}
