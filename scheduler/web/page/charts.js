// Charts in SVG. They stretch to their box; their labels are HTML, and keep their size.

import { h, patch, say } from "./dom.js";
import { clock, number } from "./format.js";

const HOLD_MS = 10000;
let heldUntil = 0;

// The page stands still while somebody reads a chart, but not for a pointer that was forgotten there.
export const held = () => Date.now() < heldUntil;
export const release = () => (heldUntil = 0);

// The next of 1, 2, 4, 6, 8, 10, 20 and so on.
function ceiling(value) {
  const unit = 10 ** Math.floor(Math.log10(value));
  return unit * [1, 2, 4, 6, 8, 10].find((factor) => factor * unit >= value * 0.9999);
}

// A value of null leaves a gap.
function shapes(values, top, tone) {
  const runs = [[]];
  values.forEach((value, i) => {
    if (value === null) runs.push([]);
    else runs.at(-1).push([(100 * i) / (values.length - 1), 100 - (100 * value) / top].map((n) => n.toFixed(2)));
  });
  const drawn = runs.filter((run) => run.length > 0);
  const line = (run) => `M${run.join("L")}h0`;
  return h("g", { class: tone },
    h("path.area", { d: drawn.map((run) => `${line(run)}V100H${run[0][0]}z`).join("") }),
    h("path.line", { d: drawn.map(line).join("") }),
    h("path.line.alone", { d: drawn.filter((run) => run.length === 1).map(line).join("") }));
}

const canvas = (...children) => h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" }, children);

export function sparkline(values, tone) {
  return h("span.spark", canvas(shapes(values, Math.max(1, ...values), tone)));
}

// series: [{name, tone, values}], one value for each of times. least: what the axis reaches at least.
export function chart({ title, times, series, format = number, least = 1, low = false }) {
  const top = ceiling(Math.max(least, ...series.flatMap((s) => s.values)));
  const last = times.length - 1;
  const text = (value) => (value === null ? "–" : format(value));
  const reading = (at) => series.map((s) => `${s.name} ${text(s.values[at])}`).join(", ");

  const inside = (at) => [
    h("figcaption",
      h("h2", title),
      h("span.legend",
        series.map((s) => h("span", h("i.swatch", { class: s.tone }), `${s.name} `, h("b", text(s.values[at ?? last])))),
        h("span.when", at === null ? "now" : clock(times[at])))),
    h("div.axis-y", { "aria-hidden": "true" }, [top, top / 2].map((value) => h("span", format(value))), h("span", "0")),
    h("div.plot",
      canvas(
        [0, 50, 100].map((y) => h("path.grid", { d: `M0 ${y}H100` })),
        series.map((s, i) => (i === 0 || s.values.some(Boolean)) && shapes(s.values, top, s.tone)),
        at !== null && h("path.cursor", { d: `M${(100 * at) / last} 0V100` }))),
    h("div.axis-x", { "aria-hidden": "true" },
      [0, 1, 2, 3].map((i) => h("span", clock(times[Math.round((i * last) / 3)]).slice(0, 5)))),
  ];

  function point(figure, at) {
    const index = at === null ? null : Math.max(0, Math.min(last, at));
    figure.dataset.at = index ?? last;
    heldUntil = index === null ? 0 : Date.now() + HOLD_MS;
    patch(figure, inside(index));
    return index;
  }

  function onpointermove({ currentTarget: figure, clientX }) {
    const box = figure.querySelector(".plot").getBoundingClientRect();
    point(figure, Math.round(((clientX - box.left) / box.width) * last));
  }

  function onkeydown(event) {
    const step = { ArrowLeft: -1, ArrowRight: 1, Home: -last, End: last }[event.key];
    if (step === undefined || event.altKey) return;
    event.preventDefault();
    const at = point(event.currentTarget, Number(event.currentTarget.dataset.at ?? last) + step);
    say(`${clock(times[at])}: ${reading(at)}`);
  }

  const leave = (event) => point(event.currentTarget, null);
  return h("figure.chart", {
    class: low && "low", tabindex: 0, "aria-label": `${title}, over 15 minutes. Use the arrow keys to read values.`,
    onpointermove, onkeydown, onpointerleave: leave, onblur: leave,
  }, inside(null));
}

// parts: [[share of the whole, tone]], from the left.
export function meter(...parts) {
  return h("span.meter", { "aria-hidden": "true" },
    parts.map(([share, tone]) => h("i", { class: tone, style: { width: `${100 * Math.min(1, share || 0)}%` } })));
}
