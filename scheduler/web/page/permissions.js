// What the user may do. This only explains and spares refusals: the leader authorizes each request.

import * as live from "./live.js";
import * as route from "./route.js";

const ASK_MS = 30000;

export const whoami = () => live.asked(route.api("whoami"), { everyMs: 60000 });
export const user = () => whoami().data?.items[0]?.user;

const answer = () => live.queried("permissions", {}, { all: "skep whoami", everyMs: ASK_MS });
const scopesOf = new WeakMap();

// From a scope to its permissions; undefined while they are unknown.
function scopes() {
  const { data } = answer();
  if (data && !scopesOf.has(data)) scopesOf.set(data, new Map(data.items.map((row) => [row.scope, row.may.split(",")])));
  return data && scopesOf.get(data);
}

export const settled = () => Boolean(answer().data || answer().problem);

// Whether the user is known to lack the permission at a function, or without one in the cluster.
export function lacks(permission, name = "") {
  const all = scopes();
  if (!all) return false;
  const around = name ? [name.includes("/") ? name : `default/${name}`, route.namespaceOf(name)] : [];
  return ![...around, "cluster"].map((scope) => all.get(scope)).find(Boolean)?.includes(permission);
}

export const lacksEverywhere = (permission) => Boolean(scopes()) && ![...scopes().values()].some((may) => may.includes(permission));

// For a durable invocation, spawning is enough if it is the user's own.
export function lacksFor(permission, invocation) {
  const own = invocation.tenant === user() && !invocation.parent && !lacks("invocation.spawn", invocation.function);
  return !own && lacks(permission, invocation.function);
}
