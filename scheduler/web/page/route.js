// The address says what is shown, filters too: #/functions/team/resize, #/invocations?state=dead.

export function query(parameters) {
  const text = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return text ? `?${text}` : "";
}

// Each row of a list asks for the address, so it is parsed once.
let parsed = { hash: null };

export function current() {
  if (parsed.hash !== location.hash) {
    const [, page = "", name = "", rest] = location.hash.match(/^#\/([^/?]*)\/?([^?]*)(.*)$/s) ?? [];
    parsed = { hash: location.hash, page, name, filters: Object.fromEntries(new URLSearchParams(rest)) };
  }
  return parsed;
}

// Names of functions, nodes and invocations need no escapes. The filters ns and range hold on all pages.
export function to(page, name = "", filters = {}) {
  const { ns, range } = current().filters;
  return `#/${page}${name ? `/${name}` : ""}${query({ ns, range, ...filters })}`;
}

export const namespace = () => current().filters.ns ?? "";
export const namespaceOf = (name) => (name.includes("/") ? name.split("/")[0] : "default");

// Whether the namespace filter lets a function or a secret through.
export const shows = (name) => !namespace() || namespaceOf(name) === namespace();

// The address of what is shown, with other filters.
export function filtered(changes) {
  const { page, name, filters } = current();
  return to(page, name, { ...filters, after: "", ...changes });
}

// For each key that is typed: the browser's history gets no entry.
export function replace(address) {
  history.replaceState(null, "", address);
  dispatchEvent(new Event("hashchange"));
}

// A path of the API, from a name that may be any text of the address.
export function api(path, name = "", parameters = {}) {
  return `api/v1/${path}${name ? `/${encodeURIComponent(name)}` : ""}${query(parameters)}`;
}

function qualifiedApi(list, name, part = "", parameters = {}) {
  const [own, namespace] = name.split(/\/(.*)/s, 2).reverse().map(encodeURIComponent);
  const path = `${namespace ? `namespaces/${namespace}/` : ""}${list}/${own}${part ? `/${part}` : ""}`;
  return api(path, "", parameters);
}

export const functionApi = (...given) => qualifiedApi("functions", ...given);
export const applicationApi = (...given) => qualifiedApi("applications", ...given);

// The name and kind of a function's application, as in scheduler/core/model/applications.c.
export function applicationOf({ name, lease, application }) {
  const prefix = name.slice(0, name.indexOf("/") + 1);
  if (lease) return { name: prefix + lease, kind: "run" };
  if (application && application !== "(private)") return { name: prefix + application, kind: "deployed" };
  return { name, kind: "function" };
}
