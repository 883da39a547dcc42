// The images that the cluster stores. One without a namespace is shared by all.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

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
      { title: "Used by", class: "wide", cell: (i) => [cut(i.used_by || format.NOTHING), i.used_by !== "" && i.in_use === false && h("small", " for a rollback")] },
      { title: "Imported", cell: (i) => parts.ago(i.created_ms) },
      { title: "Size", class: "number", cell: (i) => format.bytes(i.bytes) },
    ], all.sort((a, b) => a.name.localeCompare(b.name)), (i) => `${i.name} ${i.digest}`, "No image matches."),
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
