// Usage by month: a column chart of each resource, and the chosen month by namespace or by function.

import { meter } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import { lacks } from "./permissions.js";
import * as route from "./route.js";

const EVERY_MS = 30000;
const HOUR_MS = 3600e3;

const resource = (key, title, unit, hour) =>
  ({ key, title, reserved: (row) => row[`${key}_reserved_${unit}`] / hour, used: (row) => row[`${key}_used_${unit}`] / hour });
const RESOURCES = [
  resource("gpu", "GPU hours", "ms", HOUR_MS),
  resource("cpu", "CPU hours", "ms", HOUR_MS),
  resource("memory", "Memory GiB hours", "mib_seconds", 1024 * 3600),
];

const monthName = (month, options) => new Date(`${month}-01T00:00:00Z`).toLocaleDateString("en-GB", { timeZone: "UTC", ...options });
const longName = (month) => monthName(month, { month: "long", year: "numeric" });
const largest = (rows, r) => rows.reduce((most, row) => Math.max(most, r.reserved(row), r.used(row)), 0);

// Each month is a link that chooses it.
function monthChart(r, months, chosen) {
  const top = largest(months, r) || 1;
  const column = (hours, tone) => h("i", { class: tone, style: { height: `${(100 * hours) / top}%` } });
  const legend = (name, tone, hours) => h("span", h("i.swatch", { class: tone }), `${name} `, h("b", format.number(hours)));
  const link = (row) => {
    const text = `${longName(row.month)}: ${format.number(r.reserved(row))} reserved, ${format.number(r.used(row))} used`;
    return h("a", { key: row.month, href: route.filtered({ month: row.month }), title: text, "aria-label": text, "aria-current": row === chosen && "true" },
      h("span", column(r.reserved(row), "limit"), column(r.used(row), "good")), h("small", monthName(row.month, { month: "narrow" })));
  };
  return parts.card(r.title, null, h("div.months", months.map(link)),
    h("span.legend", legend("reserved", "limit", r.reserved(chosen)), legend("used", "good", r.used(chosen))));
}

// The bar is what a row reserved, beside the largest row; its colored part was used.
function resourceColumns(r, rows) {
  const top = largest(rows, r) || 1;
  const bar = (row) => meter([r.used(row) / top, "good"], [Math.max(0, r.reserved(row) - r.used(row)) / top, "limit"]);
  return [
    { title: r.title, sort: r.key, cell: (row) => h("span.gauge", bar(row), format.number(r.reserved(row))) },
    { title: "Used", class: "number wide", cell: (row) => format.number(r.used(row)) },
  ];
}

function nameCell(row) {
  const name = row.function ?? row.namespace;
  if (name === "(others)") return row.function ? `Other functions of ${row.namespace}` : "Other namespaces";
  if (row.deleted) return [name, h("small", " deleted")];
  return row.function ? parts.functionLink(name) : h("a.name", { href: route.filtered({ ns: name, by: "function" }) }, name);
}

function monthTable(answer, shown, { by, sort }) {
  if (!answer.data) return h("div.card", parts.missing(answer, "function.read"));
  const all = answer.data.items.filter((row) => parts.matches(row.function ?? row.namespace));
  const order = shown.find((r) => r.key === sort) ?? shown[0];
  const size = sort === "name" ? () => 0 : sort === "calls" ? (row) => row.calls : order.reserved;
  const columns = [
    { title: by === "function" ? "Function" : "Namespace", sort: "name", cell: nameCell },
    { title: "Calls", sort: "calls", class: "number wide", cell: (row) => format.count(row.calls) },
    ...shown.flatMap((r) => resourceColumns(r, all)),
  ];
  return parts.listCard("Usage", columns, all.toSorted((a, b) => size(b) - size(a)), (row) => row.id, "Nothing was used in this month.");
}

// Most clusters have no pool.
function poolTable(month) {
  const rows = live.asked(route.api("usage", "", { by: "pool", month }), { everyMs: EVERY_MS }).data?.items ?? [];
  const columns = [
    { title: "Pool", cell: (row) => (row.deleted || row.pool === "(others)" ? [row.pool, row.deleted && h("small", " deleted")] : parts.poolLink(row.pool)) },
    { title: "Machine hours", class: "number", cell: (row) => format.number(row.machine_ms / HOUR_MS) },
  ];
  return rows.length > 0 && parts.listCard("Machine hours", columns, rows, (row) => row.id, "");
}

export function usageList({ filters }) {
  const namespace = route.namespace();
  const history = live.asked(route.api("usage", "", { by: "month", namespace }), { everyMs: EVERY_MS });
  if (!history.data) return [parts.heading("Usage"), parts.missing(history, "function.read")];
  const months = history.data.items;
  const chosen = months.find((row) => row.month === filters.month) ?? months.at(-1);
  const by = filters.by === "function" ? "function" : "namespace";
  const command = `skep usage --month ${chosen.month} --by ${by}${/^[\w.-]+$/.test(namespace) ? ` --in ${namespace}` : ""} -o csv`;
  const answer = live.asked(route.api("usage", "", { by, month: chosen.month, namespace }), { all: command, everyMs: EVERY_MS });
  const shown = RESOURCES.filter((r) => r.key !== "gpu" || largest(months, r) > 0);
  return [
    parts.heading("Usage", { below: `What instances reserved and used in ${longName(chosen.month)} (UTC).`, commands: [command] }),
    h("section.resources", { "aria-label": "Months" }, shown.map((r) => monthChart(r, months, chosen))),
    parts.toolbar(
      parts.choice("month", "Month", months.toReversed().map((row) => [row.month, longName(row.month)]), chosen.month),
      parts.chips("by", [["", "Namespaces"], ["function", "Functions"]]),
      parts.field("q", `Find a ${by}`)),
    monthTable(answer, shown, { by, sort: filters.sort }),
    !namespace && !lacks("cluster.read") && poolTable(chosen.month),
  ];
}
