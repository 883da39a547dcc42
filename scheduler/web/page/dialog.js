// The modal dialog that confirms an action. It lies outside the page and is drawn from what the user
// saw when opening it, so live updates change neither its text, its fields nor its focus.

import * as api from "./api.js";
import { h, patch } from "./dom.js";
import * as live from "./live.js";
import { facts } from "./parts.js";
import { status } from "./status.js";
import { toast } from "./toast.js";

const root = () => document.getElementById("dialog");
const SEE_STATE = "Close this dialog to see the current state.";
let shown = null; // {question, busy, failure}

export function closeDialog() {
  if (!shown) return;
  shown = null;
  root().firstChild.close();
  patch(root(), []);
  if (document.activeElement === document.body) document.querySelector("h1")?.focus({ preventScroll: true });
}

// Without a code, the response is not skep-web's: a proxy's, or none.
function failureText({ code, message }) {
  if ([undefined, "UNKNOWN", "TIMEOUT"].includes(code)) return `${message}. The action may have been applied: check before you repeat it.`;
  if (code === "FAILED") return `Not all of it succeeded: ${message}`;
  return `Refused: ${message}${code === "CONFLICT" ? `. ${SEE_STATE}` : ""}`;
}

// What keeps the action from being sent; "" if nothing does.
async function objection({ check, changed }, values) {
  try {
    const wrong = check?.(values);
    const change = !wrong && await changed?.();
    return wrong || (change ? `Nothing was done: ${change}. ${SEE_STATE}` : "");
  } catch (error) {
    return `Nothing was done: ${live.noted(error).message}`;
  }
}

async function submit(event) {
  event.preventDefault();
  const own = shown;
  if (own.busy) return;
  const values = Object.fromEntries(new FormData(event.target));
  Object.assign(own, { busy: true, failure: "" });
  draw();
  own.failure = await objection(own.question, values);
  try {
    if (!own.failure) {
      const text = await own.question.send(values);
      if (shown === own) closeDialog();
      toast("good", text);
    }
  } catch (error) {
    own.failure = failureText(live.noted(error));
  }
  if (own.failure && shown !== own && api.signedIn()) toast("bad", own.failure);
  own.busy = false;
  if (shown === own) draw();
  live.refresh();
}

// {name, label, and choices: [[value, text]] with the initial value, or an input's attributes}
function field({ label, choices, initial, ...attributes }) {
  return h("label.labeled", h("span", label), choices
    ? h("select.field", attributes, choices.map(([value, text]) => h("option", { value, selected: value === initial }, text)))
    : h("input.field", { autocomplete: "off", ...attributes }));
}

function draw() {
  const { question, busy, failure } = shown;
  const own = shown;
  // Neither the second click of a double click nor a held Enter key, which opened the dialog, confirms it.
  const onclick = (event) => event.detail > 1 && event.preventDefault();
  const onkeydown = (event) => event.key === "Enter" && event.repeat && event.preventDefault();
  patch(root(), h("dialog", {
    "aria-labelledby": "dialog-title", "aria-describedby": "dialog-facts dialog-effect",
    oncancel: (event) => shown.busy && event.preventDefault(), onclose: () => shown === own && closeDialog(),
  }, h("form", { onsubmit: submit, onkeydown, "aria-busy": busy && "true" },
    h("h2", { id: "dialog-title" }, question.title),
    h("div", { id: "dialog-facts" }, facts([["Cluster", h("b", status.cluster)], ...question.facts])),
    h("p", { id: "dialog-effect" }, question.effect),
    question.fields && h("div.fields", question.fields.map(field)),
    failure && h("p.need.bad", { role: "alert" }, failure),
    h("div.buttons",
      h("button.plain", { key: "close", type: "button", autofocus: !question.fields, "aria-disabled": busy && "true",
        onclick: () => shown.busy || closeDialog() }, "Close"),
      h("button.primary", { key: "confirm", class: question.danger && "danger", "aria-disabled": busy && "true", onclick },
        busy ? "Working…" : question.verb)))));
}

// question: {title, facts, effect, verb, send}, and optionally {fields, check, changed, danger}. check(values)
// returns what is wrong with the fields. changed() reads the object again, and returns how it differs from what the
// dialog describes: the leader has no precondition for most actions. send(values) sends the request and returns what was done.
export function ask(question) {
  closeDialog();
  shown = { question, busy: false, failure: "" };
  draw();
  root().firstChild.showModal();
}
