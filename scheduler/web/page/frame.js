// What surrounds every page: the navigation, the bar with the cluster's name, the namespace filter,
// the search, and the banners.

import * as api from "./api.js";
import { h } from "./dom.js";
import { exerciseBanner } from "./exercises.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { matching } from "./page_functions.js";
import { command } from "./parts.js";
import { lacksEverywhere, user, whoami } from "./permissions.js";
import * as route from "./route.js";
import { status } from "./status.js";
import * as usage from "./usage.js";
import * as view from "./view.js";

export const THEME = "skep.theme";
const PAGES_OF_IDS = { v: "invocations", i: "instances" };

const icon = (d) => h("svg.icon", { viewBox: "0 0 20 20", "aria-hidden": "true" }, h("path", { d }));
export const logo = () => [h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), "Skep"];

// A phone shows the pages that are `daily`, and the others behind a button.
function sidebar(pages, shown, alerts) {
  const open = view.get("menu") ?? false;
  const link = ({ page, title, icon: d, group, daily }) => [
    group && h("h2.rest", { key: group }, group),
    h("a", { key: page, class: !daily && "rest", href: route.to(page), "aria-current": page === shown && "page", onclick: () => view.set("menu", false) },
      icon(d), h("span", title),
      page === "" && alerts > 0 && h("b.count", format.count(alerts), h("span.unseen", alerts === 1 ? " alert" : " alerts"))),
  ];
  return h("div.side", { class: open && "open" }, h("a.logo", { href: route.to("") }, logo()),
    h("nav", { "aria-label": "Pages" },
      pages.filter(({ all, needs }) => all && !needs?.every(lacksEverywhere)).map(link),
      h("button.more", { type: "button", "aria-expanded": String(open), onclick: () => view.set("menu", !open) },
        icon("M4 10h0M10 10h0M16 10h0"), h("span", open ? "Less" : "More"))));
}

function clusterName() {
  const members = live.topic("cluster").rows ?? [];
  const leader = !status.lost && !live.leaderless() && members.find((m) => m.leader);
  const there = members.filter((m) => m.connected).length;
  return h("a.members", { href: route.to("cluster") },
    h("b", { id: "cluster" }, h("span.unseen", "Cluster "), status.cluster),
    leader && h("span.dots", members.map((m) => h("i.dot", { class: !m.connected ? "bad" : m.storage_why ? "warn" : "good" }))),
    leader && h("span.wide", `${there} of ${format.plural(members.length, "scheduler")}, ${leader.name} leads`),
    status.lost && h("span.bad.toned", "no leader"));
}

function namespaceFilter({ page, name }) {
  const chosen = route.namespace();
  const known = live.asked(route.api("namespaces"), { all: "skep namespace list", everyMs: 30000 }).data?.items.map((n) => n.namespace) ?? [];
  function onchange({ target: { value: ns } }) {
    // The page of a function, and a filter by one, belong to the namespace that is left.
    const leaves = ns && name && ["applications", "functions", "invocations", "instances"].includes(page);
    location.hash = leaves ? route.to(page === "instances" ? "functions" : page, "", { ns }) : route.filtered({ ns, function: "" });
  }
  return h("select.field", { id: "namespace", class: chosen && "chosen", "aria-label": "Namespace", value: chosen, onchange },
    h("option", { value: "" }, "All namespaces"),
    [...new Set([...known, chosen])].filter(Boolean).map((ns) => h("option", { key: ns, value: ns }, ns)));
}

function search({ page, name, filters }, functions) {
  const listed = page === "functions" && !name;
  function oninput({ target }) {
    const q = target.value.trim();
    const of = PAGES_OF_IDS[q.match(/^([vi])-[0-9A-Z]{26}$/)?.[1]];
    if (of) target.blur();
    if (of) location.hash = route.to(of, q);
    else if (listed) route.replace(route.filtered({ q }));
    else location.hash = route.to("functions", "", { q });
  }
  function onkeydown({ key, target }) {
    const text = target.value.trim();
    const found = key === "Enter" && text ? usage.sorted(matching(functions ?? [], text)) : [];
    if (found.length > 0 || key === "Escape") target.blur();
    if (found.length > 0) location.hash = route.to("functions", (found.find((f) => f.name === text) ?? found[0]).name);
  }
  return h("input.field", {
    id: "search", type: "search", placeholder: "Function or ID   /", "aria-label": "Find a function, an invocation or an instance",
    "aria-keyshortcuts": "/", autocomplete: "off", autocapitalize: "off", spellcheck: "false", value: listed ? filters.q : "", oninput, onkeydown,
  });
}

function turnTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  localStorage.setItem(THEME, root.dataset.theme);
}

function signOut() {
  if (whoami().data?.items[0]?.personal_token) api.post(route.api("actions/personal_token.end"), {}).catch(() => {});
  live.signOut();
}

function topBar(address, functions) {
  const { paused, connected } = live.state;
  const [tone, text] = paused ? ["idle", "Paused"] : connected && !status.lost ? ["good", "Live"] : ["warn", "Connecting"];
  return h("header.top", clusterName(), h("div.finding", namespaceFilter(address), search(address, functions)),
    h("button.plain", { id: "pause", type: "button", title: paused ? "Resume" : "Pause", onclick: () => live.pause(!paused) },
      h("i.dot", { class: tone }), text, h("span.unseen", paused ? ": resume" : ": pause")),
    h("button.plain", { id: "theme", type: "button", title: "Dark or light", "aria-label": "Dark or light", onclick: turnTheme },
      icon("M10 2.5a7.5 7.5 0 1 0 .01 0zM10 3v14M12 4v12M14 5v10M16 7v6")),
    h("button.plain", { id: "sign-out", type: "button", title: "Forget the token", "aria-label": "Sign out", onclick: signOut },
      user() && h("span.wide", user()), icon("M8 3H3v14h5M8 10h10M14 6l4 4-4 4")));
}

function outage() {
  const unreachable = status.state === "unreachable";
  const names = (answers) => (status.schedulers ?? []).filter((s) => s.answers === answers).map((s) => s.name || s.address).join(", ");
  return h("div.outage", { role: "alert" },
    h("div",
      h("h2", unreachable ? `No scheduler of ${status.cluster} answers` : `Cluster ${status.cluster} has no leader`),
      h("p", "Calls and changes fail until a quorum of schedulers elects a leader. What you see below may be out of date."),
      h("p", names(true) && ["Answering: ", h("b", names(true)), ". "], names(false) && ["Not answering: ", h("b", names(false)), "."])),
    command("skep cluster status"));
}

function warning() {
  const text = live.doubt();
  return text && h("p.warning", { key: "doubt", role: "alert" }, `What you see may be out of date: ${text}. Retrying.`);
}

// It comes after all else that reads a list.
const incomplete = () => live.incomplete().map(([all, rows]) => h("p.warning", { key: all, role: "status" },
  `This page uses only ${format.plural(rows, "row")} of a longer list. To list all, run `, command(all)));

export function frame({ pages, address, functions, alerts }, content) {
  return h("div.frame",
    h("button.skip", { type: "button", onclick: () => document.querySelector("h1").focus() }, "Skip to the content"),
    sidebar(pages, address.page, alerts),
    h("div.content", topBar(address, functions), status.lost ? outage() : warning(), exerciseBanner(), incomplete(),
      h("main", { key: `${address.page}/${address.name}` }, content)));
}
