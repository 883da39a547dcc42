// Which cluster this is, and whether it has a leader. skep-web answers that by itself, so it is
// known when nothing else is.

import * as api from "./api.js";
import * as route from "./route.js";
import * as view from "./view.js";

const ASK_MS = 2000;
const ASK_DOUBTING_MS = 500;

// The fields of /api/v1/status, and lost: the cluster has no leader.
export let status = { cluster: "", lost: false };
let due = 0;

// What commands give as --context. Only `skep dashboard` knows the user's context; otherwise `skep` finds it by its cluster.
export const context = () => status.context || (status.cluster && `cluster:${status.cluster}`);

// Those of the leader's commands that work on local files, and so refuse --context.
const LOCAL = /^(?:key create|cluster recover)\b/;

// Only for a whole command. The leader's sentences quote what users and functions wrote, so they are never rewritten.
export const withContext = (command) =>
  (LOCAL.test(command.slice("skep ".length)) ? command : command.replace(/ -- |$/, (rest) => ` --context ${context()}${rest}`));

export const askSoon = () => (due = 0);

// again: whether to ask although the status is known. onFound is called when a leader is back.
export async function tend(again, onFound) {
  if (again ? Date.now() < due : due !== 0) return;
  due = Infinity;
  const answer = await api.get(route.api("status")).catch(() => null);
  // An election is over before the next look, and is no outage.
  const lost = answer !== null && answer.state !== "ok" && status.state !== "ok";
  if (status.lost && answer?.state === "ok") onFound();
  status = { context: status.context, ...(answer ?? status), lost };
  if (due !== 0) due = Date.now() + (status.state === "ok" || lost || !answer ? ASK_MS : ASK_DOUBTING_MS);
  view.changed();
}
