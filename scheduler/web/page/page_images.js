// The images that the cluster stores. One without a namespace is shared by all.

import { h } from "./dom.js";
import * as format from "./format.js";
import * as live from "./live.js";
import * as parts from "./parts.js";
import * as route from "./route.js";
import { cut } from "./text.js";

function usedBy(i) {
  if (i.unused_since_ms) return h("small", "cached, last used ", parts.ago(i.unused_since_ms));
  return [cut(i.used_by || format.NOTHING), i.used_by !== "" && i.in_use === false && h("small", " for a rollback")];
}

// All steps have one name, so a step is named by the function that runs on it, or as cached.
function imageName(i) {
  if (i.kind !== "step") return i.name;
  return i.internal ? "cached step" : `image of ${i.used_by}`;
}

const imageLink = (i, text) => h("a.name", { href: route.to("images", i.name, { digest: i.digest }) }, text);
const line = (i) => i.step && h("span.mono", cut(i.step, { characters: 100 }));
const countSteps = (steps) => `${format.plural(steps.length, "cached build step")} (${format.bytes(format.sum(steps, "bytes"))})`;
const allImages = () => live.queried("images", {}, { all: "skep image list", everyMs: 10000 });

export function imageList() {
  const answer = allImages();
  if (!answer.data) return [parts.heading("Images"), parts.missing(answer, "function.read")];
  const found = answer.data.items.filter((i) => (!i.namespace || route.shows(`${i.namespace}/`)) && parts.matches(i.name, i.used_by, i.step ?? ""));
  const [all, hidden] = parts.withoutInternal(found, countSteps);
  const order = (a, b) => Boolean(a.internal) - Boolean(b.internal) || imageName(a).localeCompare(imageName(b)) || b.created_ms - a.created_ms;
  return [
    parts.heading("Images"),
    parts.toolbar(parts.field("q", "Find an image")),
    parts.listCard("Images", [
      { title: "Image", cell: (i) => [imageLink(i, imageName(i)), !i.namespace && h("small", " shared")] },
      all.some((i) => i.step) && { title: "Built by", class: "text", cell: line },
      { title: "Digest", class: "wide", cell: (i) => parts.revision(i.digest.replace("sha256:", "")) },
      { title: "Used by", class: "wide", cell: usedBy },
      { title: "Created", cell: (i) => parts.ago(i.created_ms) },
      { title: "Size", class: "number", cell: (i) => format.bytes(i.internal ? i.bytes : i.total_bytes ?? i.bytes) },
    ].filter(Boolean), all.toSorted(order), (i) => `${i.name} ${i.digest}`, "No image matches.", hidden),
  ];
}

// The layers of a built image, the lowest first.
function stepsCard(top) {
  const known = (allImages().data?.items ?? []).filter((i) => !i.namespace || i.namespace === top.namespace);
  const byDigest = new Map(known.map((i) => [i.digest, i]));
  const below = top.below.split(" ").map((pin) => byDigest.get(pin.split("@sha256:")[1])).filter(Boolean);
  // A layer that only sets the configuration repeats the line of the layer below it.
  const layers = [...below, top].map((i, at, all) => ({ ...i, step: i.step === all[at - 1]?.step ? "" : i.step }));
  return parts.card("Layers", null, parts.table("Layers", [
    { title: "Layer", cell: (i) => imageLink(i, format.short(i.digest)) },
    { title: "Built by", class: "text", cell: (i) => line(i) || h("span.quiet", i.kind === "step" ? "no recorded line" : i.name) },
    { title: "Size", class: "number", cell: (i) => format.bytes(i.bytes) },
  ], layers, (i) => i.digest));
}

// Without a digest in the address, this shows the newest version.
export function oneImage({ name, filters: { digest } }) {
  const answer = live.queried("image", { name: digest ? `${name}@sha256:${digest}` : name }, { everyMs: 10000 });
  const i = answer.data?.items[0];
  const heading = parts.heading(name, { back: "Images", below: i?.kind === "step" && "The result of a build step." });
  if (!i) return [heading, parts.missing(answer, "function.read")];
  return [
    heading,
    parts.card("Image", null, parts.facts([
      ["Built by", line(i)],
      ["Digest", parts.revision(i.digest)],
      ["Size", format.bytes(i.bytes)],
      ["Layers", i.below && `${i.depth}, ${format.bytes(i.total_bytes)} in total`],
      ["Base image", i.below?.split("@")[0]],
      ["Created", parts.ago(i.created_ms)],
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
    i.kind === "step" && stepsCard(i),
  ];
}
