// The images that the cluster stores. One without a namespace is shared by all.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

const SAVED_MAX = 50;

function savedCard() {
  const answer = live.queried("saved", {}, { all: "skep saved list", everyMs: 10000 });
  const all = (answer.data?.items ?? []).filter((s) => route.shows(`${s.namespace}/`) && parts.matches(s.name));
  const newest = all.sort((a, b) => b.saved_ms - a.saved_ms).slice(0, SAVED_MAX);
  return all.length > 0 && parts.card("Saved sandboxes", null, [
    parts.table("Saved sandboxes", [
      { title: "Name", cell: (s) => cut(s.name) },
      { title: "Owner", cell: (s) => cut(s.owner) },
      { title: "Function", class: "wide", cell: (s) => cut(s.function) },
      { title: "Saved", class: "wide", cell: (s) => parts.ago(s.saved_ms) },
      { title: "Size", class: "number", cell: (s) => format.bytes(s.bytes) },
    ], newest, (s) => `${s.namespace} ${s.owner} ${s.name}`),
    all.length > SAVED_MAX && parts.quiet(`These are the newest of ${all.length}. Search for a name to find the others.`),
  ]);
}

function usedBy(i) {
  if (i.unused_since_ms) return h("small", "cached, last used ", parts.ago(i.unused_since_ms));
  return [cut(i.used_by || format.NOTHING), i.used_by !== "" && i.in_use === false && h("small", " for a rollback")];
}

export function imageList() {
  const answer = live.queried("images", {}, { all: "skep image list", everyMs: 10000 });
  if (!answer.data) return [parts.heading("Images"), parts.missing(answer, "function.read")];
  const all = answer.data.items.filter((i) => (!i.namespace || route.shows(`${i.namespace}/`)) && parts.matches(i.name));
  return [
    parts.heading("Images"),
    parts.toolbar(parts.field("q", "Find an image")),
    parts.listCard("Images", [
      { title: "Image", cell: (i) => [h("a.name", { href: route.to("images", i.name, { digest: i.digest }) }, i.name), !i.namespace && h("small", " shared")] },
      { title: "Digest", class: "wide", cell: (i) => parts.revision(i.digest.replace("sha256:", "")) },
      { title: "Used by", class: "wide", cell: usedBy },
      { title: "Imported", cell: (i) => parts.ago(i.created_ms) },
      { title: "Size", class: "number", cell: (i) => format.bytes(i.bytes) },
    ], all.sort((a, b) => a.name.localeCompare(b.name)), (i) => `${i.name} ${i.digest}`, "No image matches."),
    savedCard(),
  ];
}

// Without a digest in the address, this shows the newest version.
export function oneImage({ name, filters: { digest } }) {
  const answer = live.queried("image", { name: digest ? `${name}@sha256:${digest}` : name }, { everyMs: 10000 });
  const heading = parts.heading(name, { back: "Images" });
  const i = answer.data?.items[0];
  if (!i) return [heading, parts.missing(answer, "function.read")];
  return [
    heading,
    parts.card("Image", null, parts.facts([
      ["Digest", parts.revision(i.digest)],
      ["Size", format.bytes(i.bytes)],
      ["Layers", i.below && `${i.depth}, ${format.bytes(i.total_bytes)} in total`],
      ["Base image", i.below?.split("@")[0]],
      ["Imported", parts.ago(i.created_ms)],
      ["Used by", i.used_by],
      ["Entry point", i.entrypoint],
      ["Working directory", i.workdir],
      ["Environment", i.env],
      ["User", i.keeps_owners ? i.user_error ?? `${i.user} (${i.uid}:${i.gid})` : "not recorded; all files belong to root"],
      ["Other groups", i.groups],
      ["Home", i.home],
      ["Exposed ports", i.ports],
      ["Volume directories", i.volumes],
      ["Stop signal", i.stop_signal],
    ])),
  ];
}
