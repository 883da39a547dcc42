// What the pages are made of. A tone is a class that gives a colour: good, warn, bad, info, idle.

import { h, say } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as route from "./route.js";
import { context, status, withContext } from "./status.js";
import { cut } from "./text.js";

export const ROWS = 200; // of a list, at once

export const functionLink = (name) => h("a.name", { href: route.to("functions", name) }, name);
export const applicationLink = (name) => h("a.name", { href: route.to("applications", name) }, name);
export const poolLink = (name) => h("a.inline", { href: route.to("pools", name) }, name);
export const badge = (tone, text) => h("span.state", { class: tone }, h("i.dot"), text);
export const quiet = (...text) => h("p.quiet", text);

// What is no URL, such as "(private)", stays text.
export const webLink = (url, text = url) => (/^https?:\/\//.test(url) ? h("a.inline", { href: url, target: "_blank", rel: "noopener noreferrer" }, text) : text);

export function nodeLink(name) {
  return live.topic("nodes").denied ? name : h("a.inline", { href: route.to("nodes", name) }, name);
}

// Ids begin with their time, so their ends tell them apart.
export const shortId = (id) => `${id.slice(0, 2)}…${id.slice(-6)}`;
export const invocationLink = (id, filters) => h("a.inline.mono", { href: route.to("invocations", id, filters), title: id }, shortId(id));
export const instanceLink = (id) => h("a.inline.mono", { href: route.to("instances", id), title: id }, shortId(id));
export const revision = (digest) => h("span.mono", { title: digest }, format.short(digest));

export const ago = (ms, never = format.NOTHING) => (ms > 0 ? h("time", { title: format.date(ms) }, `${format.age(ms)} ago`) : never);
export const until = (ms) => h("time", { title: format.date(ms) }, ms > Date.now() ? `in ${format.span(ms - Date.now())}` : `${format.age(ms)} ago`);
export const moment = (ms) => h("time", { title: format.date(ms) }, format.moment(ms));

// Makes a function that draws a sentence of the leader, with links to its nodes and instances.
export function linker() {
  const nodes = new Set((live.topic("nodes").rows ?? []).map((node) => node.name));
  const link = (word) => h("a.inline", { href: route.to("nodes", word) }, word);
  return (text) => text.split(/([a-z0-9](?:[\w./-]*\w)?)/i).filter(Boolean).map((word) => {
    if (nodes.has(word)) return link(word);
    return /^i-\w{26}$/.test(word) ? instanceLink(word) : word;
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

// A button that copies a command. The command names the cluster's context, so that it acts on no other.
export function command(plain) {
  const text = withContext(plain);
  return context() && h("button.command", {
    type: "button", title: "Copy", "aria-label": `Copy the command ${text}`,
    class: copied.text === text && Date.now() < copied.until && "copied",
    onclick: (event) => copy(text, event.currentTarget),
  }, h("code", text));
}

// actions: from buttons.js.
export function heading(title, { back, beside, below, actions, commands = [] } = {}) {
  return h("div.heading",
    h("div.named",
      back && h("a.back", { href: route.to(back.toLowerCase()) }, `‹ ${back}`),
      h("div.title", h("h1", { tabindex: -1 }, title), beside),
      below && h("p.quiet", typeof below === "string" ? cut(below) : below)),
    actions,
    commands.some(Boolean) && h("div.commands", commands.filter(Boolean).map(command)));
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
  return h("dl.facts", told.map(([name, value]) => h("div", { key: name }, h("dt", name), h("dd", typeof value === "string" ? cut(value) : value))));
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
  const apply = (event) => route.replace(route.filtered({ [filter]: event.target.value.trim() }));
  return h("input.field", {
    key: filter, type: "search", name: filter, placeholder: label, "aria-label": label, autocomplete: "off",
    autocapitalize: "off", spellcheck: "false", value: route.current().filters[filter],
    onchange: whole && apply, oninput: (event) => (!whole || !event.target.value) && apply(event),
  });
}

// choices: [value, text]; the value "" is no filter.
export function choice(filter, label, choices, chosen = route.current().filters[filter] ?? "") {
  const all = choices.some(([value]) => value === chosen) ? choices : [...choices, [chosen, chosen]];
  return h("select.field", {
    key: filter, name: filter, "aria-label": label, value: chosen,
    onchange: (event) => route.replace(route.filtered({ [filter]: event.target.value })),
  }, all.map(([value, text]) => h("option", { key: value, value }, text)));
}

// Whether one of the texts contains the filter q.
export function matches(...texts) {
  const wanted = route.current().filters.q?.toLowerCase() ?? "";
  return texts.some((text) => text.toLowerCase().includes(wanted));
}

const countOwnRows = (rows) => `${format.plural(rows.length, "row")} of Skep's own functions`;

// The rows without the internal ones, unless the address asks for those; and the line that counts them.
export function withoutInternal(rows, counted = countOwnRows) {
  const internal = rows.filter((row) => row.internal);
  const showsAll = route.current().filters.internal === "shown";
  const link = h("a.inline", { href: route.filtered({ internal: showsAll ? "" : "shown" }) }, showsAll ? "Hide" : "Show");
  const line = internal.length > 0 && quiet(h("small", showsAll ? "Including " : "Not shown: ", counted(internal), ". ", link));
  return [showsAll ? rows : rows.filter((row) => !row.internal), line];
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

// The first rows of a list without a pager, and a note if there are others. all: the command that lists them.
export function first(rows, all, most = ROWS) {
  return [rows.slice(0, most), rows.length > most && quiet(`These are ${format.count(most)} of ${format.count(rows.length)}. To list all, run `, command(all))];
}

// The links of a list that the leader pages, newest first. next: the `after` of the older rows.
export function olderPager(next) {
  return h("nav.pager", { "aria-label": "Pages" },
    route.current().filters.after && h("a.inline", { href: route.filtered({}) }, "Newest"),
    next && h("a.inline", { href: route.filtered({ after: next }) }, "Older"));
}

// A card with one page of a list that is all at hand. none: what an empty list says. below: the card's last line.
export function listCard(name, columns, all, key, none, below) {
  const [rows, pager] = paged(all);
  return [h("div.card", { key: name }, rows.length > 0 ? table(name, columns, rows, key) : quiet(none), below), pager];
}

export const lacks = (permission) => quiet("You lack the permission ", h("code", permission), ".");

// What stands in the place of an answer or a topic that is not there.
export function missing({ problem, denied }, permission) {
  if (denied || problem?.status === 403) return lacks(permission);
  if (problem?.status === 501) return quiet("This view is available once the cluster's upgrade is finished.");
  if (status.lost && !problem?.lasting) return quiet("Unknown while the cluster has no leader.");
  return problem ? h("p.quiet.problem", cut(problem.message, { characters: 400 })) : quiet(live.state.paused ? "Paused." : "Loading…");
}
