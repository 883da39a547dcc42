// What the pages are made of. A tone is a class that gives a colour: good, warn, bad, info, idle.

import { h, say } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as route from "./route.js";

export const ROWS = 200; // of a list, at once

export const functionLink = (name) => h("a.name", { href: route.to("functions", name) }, name);
export const poolLink = (name) => h("a.inline", { href: route.to("pools", name) }, name);
export const badge = (tone, text) => h("span.state", { class: tone }, h("i.dot"), text);
export const quiet = (...text) => h("p.quiet", text);

export function nodeLink(name) {
  return live.topic("nodes").denied ? name : h("a.inline", { href: route.to("nodes", name) }, name);
}

// Ids begin with their time, so their ends tell them apart.
export const shortId = (id) => `${id.slice(0, 2)}…${id.slice(-6)}`;
export const invocationLink = (id) => h("a.inline.mono", { href: route.to("invocations", id), title: id }, shortId(id));

// Makes a function that turns the names of nodes in a text into links.
export function linker() {
  const nodes = new Set((live.topic("nodes").rows ?? []).map((node) => node.name));
  const link = (word) => h("a.inline", { href: route.to("nodes", word) }, word);
  return (text) => text.split(/([a-z0-9](?:[\w./-]*\w)?)/i).filter(Boolean).map((word) => {
    if (nodes.has(word)) return link(word);
    return /^i-\w{26}$/.test(word) ? h("span.mono", { title: word }, shortId(word)) : word;
  });
}

let copied = { text: "", until: 0 };

async function copy(text, button) {
  try {
    await navigator.clipboard.writeText(text);
    copied = { text, until: Date.now() + 1500 };
    button.classList.add("copied");
    setTimeout(() => button.classList.remove("copied"), 1500);
    say("Copied");
  } catch {
    getSelection().selectAllChildren(button.querySelector("code"));
    say("Selected; copy it with the keyboard");
  }
}

// label: what the button says, where there is no room for the command.
export function command(text, label = "") {
  return h("button.command", {
    type: "button", title: `Copy: ${text}`, "aria-label": `Copy the command ${text}`,
    class: copied.text === text && Date.now() < copied.until && "copied",
    onclick: (event) => copy(text, event.currentTarget),
  }, label, h("code", { class: label && "unseen" }, text));
}

export function heading(title, { back, beside, below, commands = [] } = {}) {
  return h("div.heading",
    h("div",
      back && h("a.back", { href: route.to(back.toLowerCase()) }, `‹ ${back}`),
      h("div.title", h("h1", { tabindex: -1 }, title), beside),
      below && h("p.quiet", below)),
    h("div.commands", commands.filter(Boolean).map((text) => command(text))));
}

export function card(title, aside, ...content) {
  return h("section.card", { key: title, "aria-label": title }, h("div.card-head", h("h2", title), aside), content);
}

// tiles: [title, value, unit, note].
export function tiles(...all) {
  return h("dl.tiles", all.map(([title, value, unit, note]) =>
    h("div", h("dt", title), h("dd.value", h("b", value), " ", unit), h("dd", note))));
}

// pairs: [name, value]; those without a value are left out.
export function facts(pairs) {
  const told = pairs.filter(([, value]) => value || value === 0);
  return h("dl.facts", told.map(([name, value]) => h("div", { key: name }, h("dt", name), h("dd", value))));
}

// columns: [{title, cell(row), class, sort}]. The classes: `number` stands right, `wide` is not for phones.
export function table(name, columns, rows, key) {
  const sorted = route.current().filters.sort;
  const head = (column) => h("th", {
    scope: "col", class: column.class,
    "aria-sort": column.sort && column.sort === sorted && (sorted === "name" ? "ascending" : "descending"),
  }, column.sort ? h("a", { href: route.filtered({ sort: column.sort === sorted ? "" : column.sort }) }, column.title) : column.title);
  return h("div.scrolls", h("table", { "aria-label": name },
    h("thead", h("tr", columns.map(head))),
    h("tbody", rows.map((row) => h("tr", { key: key(row) }, columns.map((c) => h("td", { class: c.class }, c.cell(row))))))));
}

// choices: [value, text, count]; the value "" is no filter.
export function chips(filter, choices) {
  const chosen = route.current().filters[filter] ?? "";
  return h("nav.chips", { "aria-label": `Filter by ${filter}` }, choices.map(([value, text, count]) =>
    h("a", { key: value, href: route.filtered({ [filter]: value }), "aria-current": value === chosen && "true" },
      text, count !== undefined && h("span", ` ${format.count(count)}`))));
}

// A filter that the leader applies is sent when it is complete; others work with each key.
export function field(filter, label, { whole = false } = {}) {
  return h("input.field", {
    key: filter, type: "search", name: filter, placeholder: label, "aria-label": label, autocomplete: "off",
    autocapitalize: "off", spellcheck: "false", value: route.current().filters[filter],
    [whole ? "onchange" : "oninput"]: (event) => route.replace(route.filtered({ [filter]: event.target.value.trim() })),
  });
}

export const toolbar = (...content) => h("div.toolbar", content);

// One page of rows that are all at hand, and the links to its neighbours.
export function paged(rows) {
  const asked = Math.max(0, Math.floor(Number(route.current().filters.after)) || 0);
  const from = asked < rows.length ? asked : 0;
  const link = (after, text) => h("a.inline", { href: route.filtered({ after }) }, text);
  const pager = rows.length > ROWS && h("nav.pager", { "aria-label": "Pages" },
    from > 0 && link(Math.max(0, from - ROWS), "Previous"),
    h("span", `${format.count(from + 1)} to ${format.count(Math.min(rows.length, from + ROWS))} of ${format.count(rows.length)}`),
    from + ROWS < rows.length && link(from + ROWS, "Next"));
  return [rows.slice(from, from + ROWS), pager];
}

export const lacks = (permission) => quiet("Your token lacks the permission ", h("code", permission), ".");

// What stands in the place of an answer or a topic that is not there.
export function missing({ problem, denied }, permission) {
  if (denied || problem?.status === 403) return lacks(permission);
  return problem ? h("p.quiet.problem", problem.message) : quiet(live.state.paused ? "Paused." : "Loading…");
}

// ---- The leader's decisions ----

const TONES = [
  ["bad", /^lost|failed|did not start|ended with|breach|^instance .* ended|never fits|^cannot/],
  ["warn", /^no node fits|^connection closed|does not fit|gives way|is preempted|is evicted|waits|^back to|held|clock/],
  ["good", /^start an|^registered|^adopted|^waited for/],
];

export const toneOf = (row) => (row.fits ? "warn" : (TONES.find(([, words]) => words.test(row.decision))?.[0] ?? "idle"));

// The newest first. Rows of one millisecond keep the leader's order, turned round.
export const newestFirst = (rows) => rows.toReversed().sort((a, b) => b.time_ms - a.time_ms);

export function decisions(rows) {
  if (rows.length === 0) return quiet("No events since this leader was elected.");
  const linked = linker();
  const functions = new Set((live.topic("functions").rows ?? []).map((f) => f.name));
  const subject = (name) => {
    if (/^v-\w{26}$/.test(name)) return h("a.name.mono", { href: route.to("events", "", { subject: name }), title: name }, shortId(name));
    return functions.has(name) ? functionLink(name) : h("b", linked(name));
  };
  return h("ol.decisions", rows.map((row) => h("li", { key: `${row.subject} ${row.decision}`, class: toneOf(row) },
    h("time", { title: format.date(row.time_ms) }, format.clock(row.time_ms)),
    h("i.dot"),
    h("p", subject(row.subject), " ", linked(row.decision),
      row.times > 1 && h("span.quiet", ` · ${format.count(row.times)} times since ${format.clock(row.first_ms)}`)))));
}

// The card of `skep why SUBJECT`.
export function whyCard(subject, most = 7) {
  const answer = live.asked(route.api("why", "", { subject, limit: 30 }));
  const rows = answer.data?.items ?? [];
  // What keeps an instance from a place is one explanation, and is read from its beginning.
  const shown = [...rows.filter((row) => row.kind), ...newestFirst(rows.filter((row) => !row.kind)).slice(0, most)];
  return card("Why", h("a.aside", { href: route.to("events", "", { subject }) }, "all events"),
    answer.data ? decisions(shown) : missing(answer, "function.read"));
}
