// Namespaces: each one's share of the cluster, and its use of its quotas.

import { meter } from "./charts.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";

const thousandths = (millis) => format.number(millis / 1000);

function bar(name, drawn, used, limit) {
  return h("div.bar", { key: name }, h("span", name), drawn, h("span", h("b", used), limit && h("small", ` / ${limit}`)));
}

function quotaBar(name, used, quota, text) {
  if (quota === undefined) return bar(name, h("small", "no quota"), text(used));
  return bar(name, meter([used / quota, used >= quota ? "warn" : "good"]), text(used), text(quota));
}

function bars(n) {
  return [
    bar("Share", meter([n.share_percent / n.fair_share_percent, "info"]), `${n.share_percent} %`, `${n.fair_share_percent} %`),
    h("small", "Requested"),
    quotaBar("CPU", n.cpu_requested_millis, n.cpu_quota_millis, thousandths),
    quotaBar("Memory", n.memory_reserved_bytes, n.memory_quota_bytes, format.bytes),
    (n.gpu_reserved_millis > 0 || n.gpu_quota_millis !== undefined) && quotaBar("GPUs", n.gpu_reserved_millis, n.gpu_quota_millis, thousandths),
  ];
}

function namespaceCard(n) {
  return h("li.card", { key: n.namespace, "aria-label": n.namespace },
    h("div.card-head", h("h2", h("a", { href: route.to("", "", { ns: n.namespace }) }, n.namespace)), h("small", `weight ${format.count(n.weight)}`)),
    bars(n),
    n.opened && h("p.quiet", `Opened ${format.age(n.opened_ms)} ago: ${n.opened}`),
    h("small", [format.plural(n.functions, "function"), n.private && "private", n.gvisor && "requires gVisor",
      n.nodes && `reserved nodes: ${n.nodes}`, n.confined && "confined"].filter(Boolean).join(", ")));
}

export function namespaceList() {
  const answer = live.asked(route.api("namespaces"), { all: "skep namespace list" });
  if (!answer.data) return [parts.heading("Namespaces"), parts.missing(answer, "function.read")];
  const [shown, pager] = parts.paged(answer.data.items.filter((n) => route.shows(`${n.namespace}/`) && parts.matches(n.namespace)));
  return [
    parts.heading("Namespaces", {
      below: "The bars compare a namespace's part of the cluster with its fair share, and what its instances request, idle ones too, with its quotas.",
    }),
    parts.toolbar(parts.field("q", "Find a namespace")),
    shown.length === 0 && parts.quiet("No namespace matches."),
    h("ul.nodes", shown.map(namespaceCard)),
    pager,
  ];
}
