// Single sign-on (scheduler/web/api/serve_logins.c). The tab goes to the provider, and comes back to ./login with a code.
// A web function's host sends its visitors to #login=HOST,PROOF,/PATH, and gets them back with a ticket.

import * as api from "./api.js";
import * as route from "./route.js";
import * as view from "./view.js";

const PENDING = "skep.login";

// busy: the tab is about to leave, or waits for its token.
export const state = { busy: false, refusal: "" };

function attempt(step) {
  Object.assign(state, { busy: true, refusal: "" });
  view.changed();
  step().catch((error) => Object.assign(state, { busy: false, refusal: error.message })).finally(view.changed);
}

// page: {host, proof, to} of a web function; without it, the dashboard logs in.
export const begin = (page) => attempt(async () => {
  const { url, state: expected, verifier } = await api.post(route.api("logins"), { redirect: "dashboard", host: page?.host });
  sessionStorage.setItem(PENDING, JSON.stringify({ expected, verifier, page, hash: location.hash }));
  location.replace(url);
});

async function finish(answer, signIn) {
  const pending = JSON.parse(sessionStorage.getItem(PENDING));
  if (!pending || answer.get("state") !== pending.expected) throw new Error("this tab has not begun that login");
  sessionStorage.removeItem(PENDING);
  if (!answer.has("code")) throw new Error(`the provider answered ${answer.get("error_description") ?? answer.get("error")}`);
  const { page, verifier } = pending;
  const made = await api.post(route.api("logins/token"),
    { redirect: "dashboard", code: answer.get("code"), verifier, host: page?.host, proof: page?.proof });
  if (page) return location.replace(`${made.url}&to=${page.to}`);
  signIn(made.token);
  state.busy = false;
  location.replace(pending.hash || route.to(""));
}

// Takes a login's parameters out of the address, and so out of the history, and goes on with the login.
export function take(signIn) {
  const [, host, proof, to] = location.hash.match(/^#login=([^,]+),([^,]+),(\/.*)$/s) ?? [];
  const answer = location.pathname.endsWith("/login") && new URLSearchParams(location.search);
  if (!host && !answer && location.hash !== "#login") return;
  history.replaceState(null, "", "./");
  if (answer) attempt(() => finish(answer, signIn));
  else begin(host && { host, proof, to });
}

export const dismiss = () => (state.refusal = "");
