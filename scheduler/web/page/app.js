// The table of pages, signing in, and when the page is drawn.
// A page is a function from {name, filters, functions, needs} to elements (dom.js). `functions` and `needs`
// are those of the chosen namespace.

import * as api from "./api.js";
import * as charts from "./charts.js";
import { closeDialog } from "./dialog.js";
import { h, patch, say } from "./dom.js";
import { frame, logo, THEME } from "./frame.js";
import * as live from "./live.js";
import * as login from "./login.js";
import { isShown, needs as findNeeds } from "./needs.js";
import { accessList } from "./page_access.js";
import { applicationList, oneApplication } from "./page_applications.js";
import { auditList } from "./page_audit.js";
import { cluster } from "./page_cluster.js";
import { eventList } from "./page_events.js";
import { failureList } from "./page_failures.js";
import { oneFunction } from "./page_function.js";
import { functionList } from "./page_functions.js";
import { imageList, oneImage } from "./page_images.js";
import { oneInstance } from "./page_instance.js";
import { oneInvocation } from "./page_invocation.js";
import { invocationList } from "./page_invocations.js";
import { namespaceList } from "./page_namespaces.js";
import { nodeList, oneNode } from "./page_nodes.js";
import { overview } from "./page_overview.js";
import { onePool, poolList } from "./page_pools.js";
import { releaseList } from "./page_releases.js";
import { sandboxList } from "./page_sandboxes.js";
import { scheduleList } from "./page_schedules.js";
import { secretList } from "./page_secrets.js";
import { usageList } from "./page_usage.js";
import { volumeList } from "./page_volumes.js";
import { oneVuln, vulnList } from "./page_vulns.js";
import { command, heading, quiet } from "./parts.js";
import * as route from "./route.js";
import { status } from "./status.js";
import { clearToast } from "./toast.js";
import * as usage from "./usage.js";
import * as view from "./view.js";

const DRAW_MS = 50; // changes are gathered for so long
const CIRCLE = "M10 2.5a7.5 7.5 0 1 0 .01 0z";

// needs: the navigation leaves the page out for a user who has none of these permissions.
const PAGES = [
  { page: "", title: "Overview", daily: true, all: overview, icon: "M3 3h6v8H3zM13 3h4v4h-4zM13 11h4v6h-4zM3 15h6v2H3z" },
  { page: "applications", title: "Applications", daily: true, all: applicationList, one: oneApplication, icon: "M10 2.5l6.5 3.7v7.6L10 17.5l-6.5-3.7V6.2zM3.5 6.2L10 10l6.5-3.8M10 10v7.5" },
  { page: "functions", title: "Functions", all: functionList, one: oneFunction, icon: "M7 5l-5 5 5 5M13 5l5 5-5 5" },
  { page: "invocations", title: "Invocations", daily: true, all: invocationList, one: oneInvocation, icon: "M3 5h14M3 10h14M3 15h8" },
  { page: "failures", title: "Failed calls", daily: true, all: failureList, icon: `${CIRCLE}M7.5 7.5l5 5M12.5 7.5l-5 5` },
  { page: "releases", title: "Releases", all: releaseList, icon: "M3 16h4v-4h4V8h4V4h2" },
  { page: "schedules", title: "Schedules", all: scheduleList, icon: "M3 5h14v12H3zM3 9h14M7 3v3M13 3v3" },
  { page: "sandboxes", title: "Sandboxes", all: sandboxList, icon: "M2.5 4h15v12h-15zM6 8l2.5 2L6 12M11 12.5h3" },
  { page: "volumes", title: "Volumes", all: volumeList, icon: "M4 5c0-3 12-3 12 0s-12 3-12 0v10c0 3 12 3 12 0V5M4 10c0 3 12 3 12 0" },
  { page: "secrets", title: "Secrets", all: secretList, icon: "M6.5 10a3.5 3.5 0 1 0 .01 0zM9 11l8-8M14 6l2.5 2.5" },
  { page: "images", title: "Images", all: imageList, one: oneImage, icon: "M10 3l7.5 4-7.5 4-7.5-4zM2.5 12.5l7.5 4 7.5-4" },
  { page: "instances", one: oneInstance },
  { page: "cluster", title: "Cluster", group: "Operations", all: cluster, icon: "M8 2h4v4H8zM2 13h4v4H2zM14 13h4v4h-4zM8 8l-3 3M12 8l3 3M8.5 15h3" },
  { page: "nodes", title: "Nodes", needs: ["cluster.read"], all: nodeList, one: oneNode, icon: "M3 3h14v5H3zM3 12h14v5H3zM6 5.5h0M6 14.5h0" },
  { page: "pools", title: "Pools", needs: ["cluster.read"], all: poolList, one: onePool, icon: "M3 3h5v5H3zM12 3h5v5h-5zM3 12h5v5H3zM14.5 12v5M12 14.5h5" },
  { page: "namespaces", title: "Namespaces", all: namespaceList, icon: `${CIRCLE}M10 2.5V10h7.5M10 10l-5.3 5.3` },
  { page: "usage", title: "Usage", all: usageList, icon: "M3 17h14M5.5 14V9M10 14V3.5M14.5 14V7" },
  { page: "events", title: "Events", all: eventList, icon: `${CIRCLE}M10 6v4l3 2` },
  { page: "vulnerabilities", title: "Vulnerabilities", group: "Security", all: vulnList, one: oneVuln,
    icon: "M10 2.5l6.5 2.5v5c0 3.5-2.7 6.2-6.5 7.5C6.2 16.2 3.5 13.5 3.5 10V5zM10 6.5v4M10 13.3h0" },
  { page: "access", title: "Access", needs: ["access.read"], all: accessList, icon: "M4.5 9h11v8h-11zM7 9V6a3 3 0 0 1 6 0v3" },
  { page: "audit", title: "Audit log", needs: ["access.read", "audit.read"], all: auditList, icon: "M5 2.5h10v15H5zM8 7h4M8 10h4M8 13h2" },
];

// ---- Signing in ----

function signIn(token) {
  login.dismiss();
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

// The provider returns only to the registered address, and a tab's storage belongs to one origin.
function singleSignOn() {
  const registered = new URL(`${status.login_url}/`);
  if (registered.origin === location.origin) login.begin();
  else location.assign(`${registered}#login`);
}

const showsCluster = () => api.signedIn() && !login.state.busy && !login.state.refusal;

function signInPage() {
  function onsubmit(event) {
    event.preventDefault();
    signIn(event.target.elements.token.value.trim());
  }
  document.title = titled();
  const title = h("h1.logo", logo(), h("span.quiet", status.cluster));
  if (login.state.busy) return h("main.sign-in", { key: "logging-in" }, h("form.card", title, quiet("Logging in…")));
  const refusal = login.state.refusal || live.state.refusal;
  return h("main.sign-in", { key: "sign-in" }, h("form.card", { onsubmit }, title,
    status.login_url && h("button.primary", { id: "sso", type: "button", onclick: singleSignOn }, "Log in with single sign-on"),
    h("label", { for: "token" }, "Token"),
    h("input.field", { id: "token", type: "password", placeholder: "skep_…", autocomplete: "off", required: true, autofocus: true }),
    refusal && h("p.bad.toned", { role: "alert" }, `Refused: ${refusal}`),
    h("button", { class: !status.login_url && "primary" }, "Open the dashboard"),
    quiet("The token stays in this tab. To sign in with your certificate instead, run:"),
    command("skep dashboard")));
}

// ---- Drawing ----

const titled = (...words) => [...words, status.cluster, "Skep"].filter(Boolean).join(" · ");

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

function signedInPage() {
  const address = route.current();
  const known = PAGES.find(({ page }) => page === address.page);
  const page = (address.name ? known?.one : known?.all) ?? (() => heading("No such page"));
  const everyFunction = usage.functions();
  const everyNeed = findNeeds(everyFunction);
  const functions = everyFunction?.filter((f) => route.shows(f.name));
  // The page of one object shows that object's alerts, whatever the filter is.
  const needs = address.name ? everyNeed : everyNeed?.filter(isShown);
  const alerts = everyNeed?.filter(isShown).length ?? 0;
  const mark = status.lost ? "(no leader) " : alerts > 0 ? `(${alerts}) ` : "";
  document.title = mark + titled(address.name || known?.title || "No such page");
  if (alerts > needsSaid) say(`Alerts: ${alerts}`);
  needsSaid = alerts;
  const given = { ...address, functions, needs, needsElsewhere: (everyNeed?.length ?? 0) - alerts };
  return frame({ pages: PAGES, address, functions, alerts }, content(page, given));
}

let timer = 0;
let shown = "";

function draw() {
  clearTimeout(timer);
  timer = 0;
  if (!api.signedIn()) {
    closeDialog();
    clearToast();
  }
  const focused = document.activeElement;
  live.drawn(() => patch(document.getElementById("app"), showsCluster() ? signedInPage() : signInPage()));
  // An element that moves with its row loses the focus.
  if (focused !== document.activeElement && focused.isConnected) focused.focus({ preventScroll: true });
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
  login.take(signIn);
  const { page, name } = route.current();
  const moved = shown && shown !== `${page}/${name}`;
  shown = `${page}/${name}`;
  charts.release();
  closeDialog();
  if (moved) view.clear();
  draw();
  if (moved) {
    scrollTo(0, 0);
    if (document.activeElement.id !== "search") document.querySelector("h1").focus({ preventScroll: true });
  }
}

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.target.closest("input, select, dialog")) return;
  event.preventDefault();
  document.getElementById("search")?.select();
});
addEventListener("hashchange", navigated);
if (localStorage.getItem(THEME)) document.documentElement.dataset.theme = localStorage.getItem(THEME);
view.onChange(drawSoon);
live.start();
navigated();
