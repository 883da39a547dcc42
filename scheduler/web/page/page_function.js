// One function: its health, its log, its failed calls, its resources, its deploys and its settings.

import * as actions from "./actions.js";
import { button, buttons } from "./buttons.js";
import { meter } from "./charts.js";
import { whyCard } from "./decisions.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { logCard } from "./log_card.js";
import { differenceCard, settingsCard } from "./manifest.js";
import { foldedNeeds, needList } from "./needs.js";
import { failuresCard } from "./page_failures.js";
import { instanceTable } from "./page_instance.js";
import { changesCard, releaseCard } from "./page_releases.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import * as series from "./series.js";
import * as usage from "./usage.js";

const REVISIONS_IN_SUMMARY = 3;
const DECISIONS_IN_SUMMARY = 3;
const ORIGINS = [["cold", "cold"], ["restored", "from memory"], ["standby", "standby"]];

const log = (f, tall) => logCard({ path: route.functionApi(f.name, "logs"), name: f.name, version: f.revision, tall });
const revisionsOf = (name) => live.asked(route.functionApi(name, "revisions"));
const newestFirst = (revisions) => revisions.toSorted((a, b) => b.index - a.index);

function lastRelease(f) {
  const [release] = live.queried("releases", { name: f.name }).data?.items ?? [];
  return release && releaseCard(release);
}

function startsCard(instances = []) {
  const medians = ORIGINS.map(([origin, text]) => {
    const took = instances.filter((i) => i.origin === origin && i.startup_us > 0).sort((a, b) => a.startup_us - b.startup_us);
    return { ...took[took.length >> 1], text, count: took.length };
  }).filter(({ count }) => count > 0);
  const longest = Math.max(...medians.map((m) => m.startup_us));
  return parts.card("Startup time", null,
    medians.length === 0 && parts.quiet("No instances are running."),
    medians.map((m) => h("div.start",
      h("div.bar", h("span", m.text), meter([m.startup_us / longest, "info"]), h("b", format.duration(m.startup_us))),
      h("small", [`median of ${format.plural(m.count, "instance")}`, m.origin_why].filter(Boolean).join(" · ")))));
}

function fetchCard(f) {
  const source = f.fetch_source ? parts.nodeLink(f.fetch_source) : "the schedulers";
  const pace = f.fetch_bytes_per_second > 0 && ` at ${format.bytes(f.fetch_bytes_per_second)}/s, ${format.span(f.fetch_left_ms)} left`;
  return parts.card("Fetching the code and image", null,
    meter([f.fetched_bytes / f.fetch_bytes, "info"]),
    h("p", parts.nodeLink(f.fetch_node), ` has ${format.bytes(f.fetched_bytes)} of ${format.bytes(f.fetch_bytes)} from `, source, pace, ".",
      f.fetch_ahead && " An old instance keeps serving until the fetch ends."));
}

// most: show only so many, and link to the rest.
function revisionsCard(f, most) {
  const answer = revisionsOf(f.name);
  const all = newestFirst(answer.data?.items ?? []);
  function state(r) {
    if (r.revision === f.revision) return parts.badge("good", "current");
    if (r.canary) return parts.badge("info", "canary");
    if (r.state === "failed") return "did not start";
    return button({ ...actions.rollBack(f, all, r), object: `${f.name} to ${format.short(r.revision)}` });
  }
  const aside = most && h("a.aside", { href: route.to("functions", f.name, { tab: "deploys" }) }, "all deploys");
  return parts.card("Revisions", aside, !answer.data ? parts.missing(answer, "function.read") : parts.table("Revisions", [
    { title: "Revision", cell: (r) => parts.revision(r.revision) },
    { title: "Deployed", cell: (r) => [parts.ago(r.time_ms), r.by && h("small", ` by ${format.user(r.by)}`)] },
    !most && { title: "Outcome", class: "wide", cell: (r) => (r.rolled_back ? "rolled back" : r.state) },
    { title: "State", class: "number", cell: state },
  ].filter(Boolean), all.slice(0, most), (r) => r.revision));
}

// A web function's requests are also its calls, so the charts of calls appear only if it has others.
function trafficCards(steps) {
  const isWeb = steps.some((step) => step.http_2xx !== undefined);
  const requests = ["2xx", "3xx", "4xx", "5xx"].reduce((all, status) => all + series.total(steps, `http_${status}`), 0);
  return [
    isWeb && h("div.card", { key: "http" }, series.httpCharts(steps)),
    (!isWeb || series.total(steps, "calls") > requests) && h("div.card", { key: "calls" }, series.callsChart(steps), series.durationChart(steps)),
  ];
}

function summary(f) {
  const recent = series.recent({ function: f.name });
  const steps = recent.data?.items;
  const durable = h("a.inline", { href: route.to("invocations", "", { function: f.name }) },
    `${format.count(f.durable_queued)} durable · ${format.count(f.dead)} dead`);
  return [
    f.canary_revision && lastRelease(f),
    f.fetch_bytes > 0 && fetchCard(f),
    f.start_ports && parts.card("Waiting for the server", null, h("p", f.start_why)),
    steps && parts.tiles(series.callsTile(steps), series.durationTile(steps),
      ["Instances", format.count(f.instances), `of at most ${f.effective_max ?? f.scale_max}`,
        `${format.plural(series.total(steps, "cold_starts"), "start")} in ${series.range().text}`],
      ["Queued", format.count(f.queued), "calls", durable]),
    h("div.columns",
      h("div.stack", steps ? trafficCards(steps) : h("div.card", parts.missing(recent, "function.read"))),
      h("div.stack", revisionsCard(f, REVISIONS_IN_SUMMARY), whyCard(f.name, DECISIONS_IN_SUMMARY))),
    log(f, false),
  ];
}

function resources(f) {
  const recent = series.recent({ function: f.name });
  const steps = recent.data?.items;
  const instances = live.asked(route.functionApi(f.name, "instances"), { all: `skep ps ${f.name}` }).data?.items;
  return [
    steps ? [series.resourceCharts(steps, f.gpu_count > 0), h("div.card", series.queueChart(steps))] : parts.missing(recent, "function.read"),
    h("div.columns",
      parts.card("Instances", null, instances && instanceTable(instances, { title: "Node", cell: (i) => parts.nodeLink(i.node) })),
      startsCard(instances)),
  ];
}

function deploys(f) {
  return [lastRelease(f), revisionsCard(f), differenceCard(f, newestFirst(revisionsOf(f.name).data?.items ?? [])), changesCard({ function: f.name })];
}

// [value, title, content, whether it has a time range]
const TABS = [
  ["", "Summary", summary, true],
  ["log", "Log", (f) => log(f, true)],
  ["failures", "Failed calls", (f) => failuresCard({ function: f.name })],
  ["resources", "Resources", resources, true],
  ["deploys", "Deploys", deploys],
  ["settings", "Settings", settingsCard],
];

function traits(f) {
  const { name, kind } = route.applicationOf(f);
  const application = kind !== "function" && [kind === "run" ? "temporary, in the run " : "application ", h("a.inline", { href: route.to("applications", name) }, name)];
  const restart = f.restart && f.restart !== "finished" && `restart ${f.restart}`;
  const cpuLimit = f.cpu_limit_millis > f.cpu_millis ? `, up to ${f.cpu_limit_millis}m` : "";
  const statedLimit = f.memory_limit_bytes > f.memory_bytes ? `, up to ${format.bytes(f.memory_limit_bytes)}` : "";
  const memoryLimit = f.sized_by_gpus?.includes("memory") ? ", up to its GPUs' part of the node" : statedLimit;
  return [`revision ${format.short(f.revision)}`, f.runtime, `${f.cpu_millis}m CPU${cpuLimit}`, format.bytes(f.memory_bytes) + memoryLimit,
    `timeout ${format.duration(f.timeout_ms * 1000)}`, application,
    f.scale_overrides && `scaling overridden: ${f.scale_overrides}`, restart, f.url && parts.webLink(f.url)]
    .filter(Boolean).map((trait, i) => [i > 0 && " · ", trait]);
}

export function oneFunction({ name, filters, needs }) {
  const answer = live.asked(route.functionApi(name));
  const revisions = newestFirst(revisionsOf(name).data?.items ?? []);
  if (!answer.data) return [parts.heading(name, { back: "Functions" }), parts.missing(answer, "function.read")];
  const f = usage.joined(answer.data, usage.usedRows().data?.items.find((row) => row.name === answer.data.name));
  const [shown, , content, ranged] = TABS.find(([value]) => value === filters.tab) ?? TABS[0];
  return [
    parts.heading(f.name, {
      back: "Functions", beside: parts.badge(f.tone, f.state), below: traits(f),
      actions: buttons(actions.scale(f), actions.resetScale(f), actions.restart(f), actions.rollBack(f, revisions), actions.rollBackApplication(f)),
    }),
    (content === summary ? needList : foldedNeeds)((needs ?? []).filter((need) => need.about === "function" && need.object === f.name)),
    h("div.tabs",
      h("nav", { "aria-label": "Parts of the function" }, TABS.map(([tab, title]) =>
        h("a", { key: tab, href: route.to("functions", f.name, { tab }), "aria-current": tab === shown && "page" }, title))),
      ranged && series.rangeChips()),
    content(f),
  ];
}
