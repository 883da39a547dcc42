// What users can do to the cluster. Each function returns {label, object, lacks, question}: the text of
// a button, the permission that the user lacks for it, and the question of its dialog (dialog.js).

import * as api from "./api.js";
import { h } from "./dom.js";
import * as format from "./format.js";
import { lacks, lacksFor } from "./permissions.js";
import * as route from "./route.js";

const REASON = { name: "reason", label: "Reason (optional)", maxlength: 100 };

const mono = (text) => h("span.mono", text);
const revision = (digest) => mono(format.short(digest));

// Sends an action without its empty arguments, and returns `done`.
async function send(action, name, args, done) {
  const given = Object.entries(args).filter(([, value]) => value !== "" && value !== false);
  const { message } = await api.post(route.api("actions", action), { name, args: Object.fromEntries(given) });
  return typeof done === "function" ? done(message) : done;
}

function action(label, object, lacked, question) {
  return { label, object, lacks: lacked, question: { verb: label, ...question } };
}

// ---- Durable invocations ----

const invocationFacts = (v) => [["Function", v.function], ["Invocation", mono(v.invocation)]];

export const cancel = (v) => !v.ended_ms && action("Cancel", v.invocation, lacksFor("invocation.change", v) && "invocation.change", {
  title: "Cancel this invocation?", verb: "Cancel invocation", danger: true,
  facts: invocationFacts(v),
  effect: "A running attempt is told to stop, and no further attempt starts. You cannot undo this.",
  fields: [REASON],
  send: ({ reason }) => send("invocation.cancel", v.invocation, { reason }, `Canceled ${v.invocation}.`),
});

export const endSandbox = (s) => action("End", s.invocation, lacksFor("invocation.change", s) && "invocation.change", {
  title: "End this sandbox?", verb: "End sandbox", danger: true,
  facts: [...invocationFacts(s), ["Owner", s.tenant]],
  effect: "Its instance is killed, with all commands in it. Files outside volumes are lost.",
  fields: [REASON],
  send: ({ reason }) => send("invocation.cancel", s.invocation, { reason }, `Ended ${s.invocation}.`),
});

export const renewSandbox = (s) => action("Renew", s.invocation, lacksFor("invocation.change", s) && "invocation.change", {
  title: "Renew this sandbox?",
  facts: [...invocationFacts(s), ["Owner", s.tenant], ["Time left", format.span(s.left_ms)]],
  effect: "The new timeout counts from now. The sandbox still ends when it is idle.",
  fields: [{ name: "timeout", label: "Timeout", choices: [["1h", "1 hour"], ["10m", "10 minutes"], ["8h", "8 hours"], ["24h", "24 hours"]] }],
  send: ({ timeout }) => send("sandbox.renew", s.invocation, { timeout }, `Renewed ${s.invocation}.`),
});

const changer = (name) => lacks("invocation.change", name) && "invocation.change";

export const redrive = (v) => v.state === "dead" && action("Redrive", v.invocation, changer(v.function), {
  title: "Redrive this dead letter?",
  facts: invocationFacts(v),
  effect: "It is queued again with fresh retries, and runs on the function's current revision.",
  send: () => send("dead.redrive", v.invocation, {}, `Queued ${v.invocation} again.`),
});

export const redriveAll = (f) => f.dead > 0 && action("Redrive all", `dead letters of ${f.name}`, changer(f.name), {
  title: `Redrive all dead letters of ${f.name}?`,
  facts: [["Function", f.name], ["Dead letters", format.count(f.dead)]],
  effect: "Each is queued again with fresh retries, and runs on the function's current revision.",
  send: () => send("dead.redrive", "", { function: f.name, all: true }, (counts) => `Redrive of ${f.name}: ${counts}.`),
});

// ---- Applications and functions ----

const deployer = (name) => lacks("function.deploy", name) && "function.deploy";

async function membersChange(a, names) {
  const { items } = await api.get(route.applicationApi(a.name, "functions"));
  return items.map((f) => f.name).join() !== names.join() && `${a.name} has other functions now`;
}

// names: of its functions, in the leader's order.
export const deleteApplication = (a, names) => action("Delete", a.name, [a.name, ...names].map(deployer).find(Boolean), {
  title: `Delete ${a.name}?`, verb: "Delete application", danger: true,
  facts: [["Functions", names.join(", ")], ["Owner", a.owner], ["Instances", format.count(a.instances)]],
  effect: `Its functions are deleted with their revisions, URLs and schedules${a.kind === "run" ? ", and their unfinished work ends" : ""}. ` +
    "Volumes and named secrets stay. You cannot undo this.",
  changed: () => membersChange(a, names),
  async send() {
    const done = await send("application.delete", a.name, {}, `Deleted ${a.name}.`);
    if (route.current().name === a.name) location.hash = route.to("applications");
    return done;
  },
});

function revisionText(r) {
  const notes = [r.time_ms && `deployed ${format.age(r.time_ms)} ago`, r.by && `by ${format.user(r.by)}`];
  return [format.short(r.revision), ...notes].filter(Boolean).join(" ");
}

// It is refused if the function has changed since `f` was read. chosen: one of the revisions.
export function rollBack(f, revisions, chosen = revisions.find((r) => r.rollback_target)) {
  const others = revisions.filter((r) => r.revision !== f.revision && !r.canary && r.state !== "failed");
  return others.length > 0 && action("Roll back", f.name, deployer(f.name), {
    title: `Roll back ${f.name}?`, danger: true,
    facts: [["Function", f.name], ["Current revision", revision(f.revision)]],
    effect: `New calls go to the chosen revision as soon as it is ready.${f.canary_revision ? " This also ends the open release." : ""}`,
    fields: [{ name: "revision", label: "Roll back to", initial: chosen?.revision, choices: others.map((r) => [r.revision, revisionText(r)]) }],
    send: (values) => send("function.rollback", f.name, { revision: values.revision, if_index: f.index },
      `Rolled back ${f.name} to ${format.short(values.revision)}.`),
  });
}

export const rollBackApplication = (f) => f.deployed_with && action("Roll back all", `functions of the manifest of ${f.name}`, deployer(f.name), {
  title: `Roll back the application of ${f.name}?`, danger: true,
  facts: [["Function", f.name], ["Deployed with", f.deployed_with]],
  effect: f.canary_revision ? "The open release ends." : "Each function that the last deploy of their manifest has changed goes back to the revision before.",
  send: () => send("function.rollback", f.name, { application: true }, `Rolled back the application of ${f.name}.`),
});

export const restart = (f) => action("Restart", f.name, deployer(f.name), {
  title: `Restart ${f.name}?`,
  facts: [["Function", f.name], ["Instances", format.count(f.instances)]],
  effect: "All instances are replaced by new ones of the same revision. Each serves until its replacement is ready, and finishes its work.",
  send: () => send("function.restart", f.name, {}, `Restarting ${f.name}.`),
});

export function scale(f) {
  const bound = (name, label, now) => ({ name, label, type: "number", min: 0, step: 1, inputmode: "numeric", placeholder: `now ${now}` });
  const times = [["", "until reset"], ["15m", "15 minutes"], ["1h", "1 hour"], ["8h", "8 hours"], ["24h", "24 hours"]];
  return action("Scale", f.name, deployer(f.name), {
    title: `Scale ${f.name}?`,
    facts: [["Function", f.name], ["Instances", format.count(f.instances)], ["Overrides", f.scale_overrides]],
    effect: "The values that you enter override the manifest's, also after deploys. Empty fields stay as they are.",
    fields: [bound("min", "Minimum", f.effective_min), bound("max", "Maximum", f.effective_max), bound("buffer", "Idle buffer", f.effective_buffer),
      { name: "for", label: "For", choices: times }],
    check: ({ min, max, buffer }) => (min || max || buffer ? "" : "Enter a minimum, a maximum or a buffer."),
    send: (values) => send("function.scale", f.name, values, `Scaled ${f.name}.`),
  });
}

async function scalingChange(f) {
  const now = await api.get(route.functionApi(f.name));
  const bounds = ["effective_min", "effective_max", "effective_buffer", "scale_min", "scale_max"];
  return bounds.some((bound) => now[bound] !== f[bound]) && `the scaling of ${f.name} has changed`;
}

export const resetScale = (f) => Boolean(f.scale_overrides) && action("Reset scaling", f.name, deployer(f.name), {
  title: `Reset the scaling of ${f.name}?`,
  facts: [["Function", f.name], ["Overrides", f.scale_overrides]],
  effect: `The manifest's values apply again: ${format.count(f.scale_min)} to ${format.plural(f.scale_max, "instance")}.`,
  changed: () => scalingChange(f),
  send: () => send("function.scale", f.name, { reset: true }, `Reset the scaling of ${f.name}.`),
});

export const runSchedule = (s) => action("Run now", `${s.schedule} of ${s.function}`, deployer(s.function), {
  title: `Run ${s.schedule} now?`,
  facts: [["Function", s.function], ["Schedule", s.schedule], ["Cron", mono(s.cron)]],
  effect: "One extra invocation is spawned with the schedule's payload. The scheduled times stay as they are.",
  send: () => send("schedule.run", s.function, { schedule: s.schedule }, (invocation) => `Spawned ${invocation}.`),
});

// ---- Releases ----

const releaseFacts = (r) => [["Function", r.function], ["New revision", [revision(r.revision), ` has ${r.share_milli / 10} % of the calls`]],
  ["Old revision", revision(r.old_revision)], ...(r.released_with ? [["Also for", r.released_with]] : [])];

// The leader checks only the revision, which a later release can have too. sameStep: the release must not have advanced.
async function releaseChange(r, sameStep = false) {
  const [now] = (await api.get(route.api("queries", "release", { name: r.function }))).items;
  if (now.id !== r.id) return `another release of ${r.function} has begun`;
  if (!now.open) return "the release has ended";
  return sameStep && now.step !== r.step && `the release has moved to ${now.share_milli / 10} %`;
}

export function advance(r) {
  const next = r.steps.split(",")[r.step];
  return r.state !== "starting" && Boolean(next) && action("Next step", `of ${r.function}`, deployer(r.function), {
    title: `Advance the release of ${r.function}?`,
    facts: releaseFacts(r),
    effect: `The new revision gets ${parseFloat(next)} % of the calls. It is still rolled back if it fails more often than the old one.`,
    changed: () => releaseChange(r, true),
    send: () => send("release.promote", r.function, { revision: r.revision, step: true }, `Advanced the release of ${r.function}.`),
  });
}

export const promote = (r) => action("Promote", r.function, deployer(r.function), {
  title: `Promote the release of ${r.function}?`,
  facts: releaseFacts(r),
  effect: "The new revision becomes current and gets all calls. After that, it is no longer rolled back automatically.",
  changed: () => releaseChange(r),
  send: () => send("release.promote", r.function, { revision: r.revision }, `Promoted ${format.short(r.revision)} of ${r.function}.`),
});

export const abort = (r) => action("Abort", `the release of ${r.function}`, deployer(r.function), {
  title: `Abort the release of ${r.function}?`, verb: "Abort release", danger: true,
  facts: releaseFacts(r),
  effect: "All calls go to the old revision again, and the instances of the new revision stop.",
  changed: () => releaseChange(r),
  send: () => send("release.abort", r.function, { revision: r.revision }, `Aborted the release of ${r.function}.`),
});

// ---- Nodes ----

const operator = () => lacks("node.change") && "node.change";
const nodeFacts = (n) => [["Node", n.name], ["Instances", format.count(n.instances)], ["Reason", n.reason && h("span", n.reason)]];
// The state of an unreachable node hides its drain.
const isDraining = (n) => n.state === "draining" || n.drained || n.instances_left > 0;
const isClosed = (n) => n.state === "cordoned" || isDraining(n);
const standing = (n) => `${isDraining(n) ? "draining" : n.state}${n.reason && ` (${n.reason})`}`;

// Each of these actions replaces the node's mode and its reason, even if another user set them.
async function nodeChange(n) {
  const now = standing(await api.get(route.api("nodes", n.name)));
  return now !== standing(n) && `${n.name} is now ${now}`;
}

export const cordon = (n) => !isClosed(n) && action("Cordon", n.name, operator(), {
  title: `Cordon ${n.name}?`,
  facts: nodeFacts(n),
  effect: `No new instance is placed on this node. Its instances keep running.${n.state === "ready" ? "" : " If a drain has begun, it ends."}`,
  fields: [REASON],
  changed: () => nodeChange(n),
  send: ({ reason }) => send("node.cordon", n.name, { reason: reason || n.reason }, `Cordoned ${n.name}.`),
});

// Without a deadline, a drain in progress keeps its own. Without a reason, the node would lose its own.
export const drain = (n) => !n.drained && action("Drain", n.name, operator(), {
  title: `Drain ${n.name}?`, danger: true,
  facts: nodeFacts(n),
  effect: "The node is cordoned, and its instances move to other nodes. Invocations that still run at the deadline are terminated.",
  fields: [{ name: "deadline", label: "Deadline",
    choices: [["", isDraining(n) ? "unchanged" : "none: wait for running invocations"],
      ["3600000", "in 1 hour"], ["600000", "in 10 minutes"], ["60000", "in 1 minute"], ["now", "now"]] }],
  changed: () => nodeChange(n),
  send: ({ deadline }) => send("node.drain", n.name, { reason: n.reason, ...(deadline === "now" ? { now: true } : { deadline_ms: deadline }) },
    `Draining ${n.name}.`),
});

// The state of an unreachable node hides whether it is cordoned.
export const uncordon = (n) => (isClosed(n) || ["lost", "suspect"].includes(n.state)) && action("Uncordon", n.name, operator(), {
  title: `Uncordon ${n.name}?`,
  facts: nodeFacts(n),
  effect: "The node takes new instances again. A drain ends.",
  changed: () => nodeChange(n),
  send: () => send("node.uncordon", n.name, {}, `Uncordoned ${n.name}.`),
});
