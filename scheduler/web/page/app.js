// The frame around the pages: signing in, navigation, search, the theme, and when the page is drawn.
// A page is a function from {name, filters, functions, needs} to elements (dom.js).

import * as api from "./api.js";
import * as charts from "./charts.js";
import { h, patch, say } from "./dom.js";
import { exerciseBanner } from "./exercises.js";
import * as format from "./format.js";
import * as live from "./live.js";
import { needs as findNeeds } from "./needs.js";
import { cluster, whoami } from "./page_cluster.js";
import { eventList } from "./page_events.js";
import { functionList, matching, oneFunction } from "./page_functions.js";
import { invocationList, oneInvocation } from "./page_invocations.js";
import { accessList } from "./page_access.js";
import { namespaceList } from "./page_namespaces.js";
import { nodeList, oneNode } from "./page_nodes.js";
import { overview } from "./page_overview.js";
import { onePool, poolList } from "./page_pools.js";
import { oneVuln, vulnList } from "./page_vulns.js";
import { command, heading, quiet } from "./parts.js";
import * as route from "./route.js";
import * as usage from "./usage.js";

const THEME = "skep.theme";
const DRAW_MS = 50; // changes are gathered for so long

const PAGES = [
  { page: "", title: "Overview", all: overview, icon: "M3 3h6v8H3zM13 3h4v4h-4zM13 11h4v6h-4zM3 15h6v2H3z" },
  { page: "functions", title: "Functions", all: functionList, one: oneFunction, icon: "M7 5l-5 5 5 5M13 5l5 5-5 5" },
  { page: "invocations", title: "Invocations", all: invocationList, one: oneInvocation, icon: "M3 5h14M3 10h14M3 15h8" },
  { page: "namespaces", title: "Namespaces", all: namespaceList, icon: "M10 2.5a7.5 7.5 0 1 0 .01 0zM10 2.5V10h7.5M10 10l-5.3 5.3" },
  { page: "access", title: "Access", all: accessList, icon: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3" },
  { page: "nodes", title: "Nodes", all: nodeList, one: oneNode, icon: "M3 3h14v5H3zM3 12h14v5H3zM6 5.5h0M6 14.5h0" },
  { page: "pools", title: "Pools", all: poolList, one: onePool, icon: "M3 3h5v5H3zM12 3h5v5h-5zM3 12h5v5H3zM14.5 12v5M12 14.5h5" },
  { page: "vulnerabilities", title: "Vulnerabilities", all: vulnList, one: oneVuln, icon: "M10 2.5l6.5 2.5v5c0 3.5-2.7 6.2-6.5 7.5C6.2 16.2 3.5 13.5 3.5 10V5zM10 6.5v4M10 13.3h0" },
  { page: "events", title: "Events", all: eventList, icon: "M10 2.5a7.5 7.5 0 1 0 .01 0zM10 6v4l3 2" },
  { page: "cluster", title: "Cluster", all: cluster, icon: "M8 2h4v4H8zM2 13h4v4H2zM14 13h4v4h-4zM8 8l-3 3M12 8l3 3M8.5 15h3" },
];

const icon = (d) => h("svg.icon", { viewBox: "0 0 20 20", "aria-hidden": "true" }, h("path", { d }));
const logo = () => [h("img", { src: "icon.svg", alt: "", width: 26, height: 26 }), "Skep"];

// ---- Signing in ----

function signIn(token) {
  live.signOut();
  if (!api.signIn(token)) live.state.refusal = "malformed token";
}

// The token leaves the address, and so the history, before anything else happens.
function takeToken() {
  const token = location.hash.match(/^#token=(.*)$/s)?.[1];
  if (token === undefined) return;
  history.replaceState(null, "", route.to(""));
  signIn(token);
}

function signInPage() {
  function onsubmit(event) {
    event.preventDefault();
    signIn(event.target.elements.token.value.trim());
  }
  return h("main.sign-in", { key: "sign-in" }, h("form.card", { onsubmit },
    h("h1.logo", logo()),
    h("label", { for: "token" }, "Token"),
    h("input.field", { id: "token", type: "password", placeholder: "skep_…", autocomplete: "off", required: true, autofocus: true }),
    live.state.refusal && h("p.bad.toned", { role: "alert" }, `Refused: ${live.state.refusal}`),
    h("button.primary", "Open the dashboard"),
    quiet("The token stays in this tab. To sign in with your certificate instead, run:"),
    command("skep dashboard")));
}

// ---- The frame ----

function turnTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  localStorage.setItem(THEME, root.dataset.theme);
}

function sidebar(shown, needs) {
  const link = ({ page, title, icon: d }) => h("a", { key: page, href: route.to(page), "aria-current": page === shown && "page" },
    icon(d), h("span", title),
    page === "" && needs?.length > 0 && h("b.count", format.count(needs.length), h("span.unseen", needs.length === 1 ? " alert" : " alerts")));
  const pages = PAGES.filter(({ page }) => !["nodes", "pools"].includes(page) || !live.topic("nodes").denied);
  return h("div.side", h("a.logo", { href: route.to("") }, logo()), h("nav", { "aria-label": "Pages" }, pages.map(link)));
}

function schedulers() {
  const members = live.topic("cluster").rows;
  if (!members) return h("div.members");
  const leader = !live.leaderless() && members.find((m) => m.leader);
  const there = members.filter((m) => m.connected).length;
  return h("a.members", { href: route.to("cluster") },
    h("span", members.map((m) => h("i.dot", { class: !leader ? "idle" : m.connected ? "good" : "bad" }))),
    leader ? h("span", h("span.wide", `${there} of ${format.plural(members.length, "scheduler")}, `), `${leader.name} leads`) : "no leader");
}

function search({ page, name, filters }, functions) {
  const listed = page === "functions" && !name;
  function oninput({ target }) {
    const q = target.value.trim();
    if (listed) route.replace(route.filtered({ q }));
    else location.hash = route.to("functions", "", { q });
  }
  function onkeydown({ key, target }) {
    const text = target.value.trim();
    const found = key === "Enter" && text ? usage.sorted(matching(functions ?? [], text)) : [];
    if (found.length > 0 || key === "Escape") target.blur();
    if (found.length > 0) location.hash = route.to("functions", (found.find((f) => f.name === text) ?? found[0]).name);
  }
  return h("input.field", {
    id: "search", type: "search", placeholder: "Find a function   /", "aria-label": "Find a function", "aria-keyshortcuts": "/",
    autocomplete: "off", autocapitalize: "off", spellcheck: "false", value: listed ? filters.q : "", oninput, onkeydown,
  });
}

function topBar(address, functions) {
  const { paused, connected } = live.state;
  const [tone, text] = paused ? ["idle", "Paused"] : connected ? ["good", "Live"] : ["warn", "Connecting"];
  const user = whoami().data?.items[0]?.user;
  return h("header.top", schedulers(), search(address, functions),
    h("button.plain", { id: "pause", type: "button", title: paused ? "Resume" : "Pause", onclick: () => live.pause(!paused) },
      h("i.dot", { class: tone }), text, h("span.unseen", paused ? ": resume" : ": pause")),
    h("button.plain", { id: "theme", type: "button", title: "Dark or light", "aria-label": "Dark or light", onclick: turnTheme },
      icon("M10 2.5a7.5 7.5 0 1 0 .01 0zM10 3v14M12 4v12M14 5v10M16 7v6")),
    h("button.plain", { id: "sign-out", type: "button", title: "Forget the token", "aria-label": "Sign out", onclick: () => live.signOut() },
      user && h("span.wide", user), icon("M8 3H3v14h5M8 10h10M14 6l4 4-4 4")));
}

function warning() {
  const text = live.doubt();
  return text && h("p.warning", { role: "alert" }, `What you see may be out of date: ${text}. Retrying.`);
}

// A page that fails must not leave its last picture standing as if it were live.
function content(page, given) {
  try {
    return page(given);
  } catch (error) {
    console.error(error);
    return heading("This page cannot be shown", { below: error.message });
  }
}

let needsSaid = 0;

function frame() {
  const address = route.current();
  const known = PAGES.find(({ page }) => page === address.page);
  const page = (address.name ? known?.one : known?.all) ?? (() => heading("No such page"));
  const functions = usage.functions();
  const needs = findNeeds(functions);
  const count = needs?.length ?? 0;
  document.title = `${count > 0 ? `(${count}) ` : ""}${address.name || known?.title || "No such page"} · Skep`;
  if (count > needsSaid) say(`Alerts: ${count}`);
  needsSaid = count;
  return h("div.frame",
    h("button.skip", { type: "button", onclick: () => document.querySelector("h1").focus() }, "Skip to the content"),
    sidebar(address.page, needs),
    h("div.content", topBar(address, functions), warning(), exerciseBanner(),
      h("main", { key: `${address.page}/${address.name}` }, content(page, { ...address, functions, needs }))));
}

// ---- Drawing ----

let timer = 0;
let shown = "";

function draw() {
  clearTimeout(timer);
  timer = 0;
  if (!api.signedIn()) document.title = "Skep";
  live.drawn(() => patch(document.getElementById("app"), api.signedIn() ? frame() : signInPage()));
}

function drawSoon() {
  timer ||= setTimeout(() => {
    timer = 0;
    if (charts.held() && api.signedIn()) drawSoon();
    else draw();
  }, DRAW_MS);
}

function navigated() {
  takeToken();
  charts.release();
  draw();
  const { page, name } = route.current();
  if (shown && shown !== `${page}/${name}`) {
    scrollTo(0, 0);
    if (document.activeElement.id !== "search") document.querySelector("h1").focus({ preventScroll: true });
  }
  shown = `${page}/${name}`;
}

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.matches("input")) return;
  event.preventDefault();
  document.getElementById("search")?.select();
});
addEventListener("hashchange", navigated);
if (localStorage.getItem(THEME)) document.documentElement.dataset.theme = localStorage.getItem(THEME);
live.start(drawSoon);
navigated();
