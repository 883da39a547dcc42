// The address says what is shown, filters too: #/functions/team/resize, #/invocations?state=dead.

function query(parameters) {
  const text = new URLSearchParams(Object.entries(parameters).filter(([, value]) => value)).toString();
  return text ? `?${text}` : "";
}

export function current() {
  const [, page = "", name = "", rest] = location.hash.match(/^#\/([^/?]*)\/?([^?]*)(.*)$/s) ?? [];
  return { page, name, filters: Object.fromEntries(new URLSearchParams(rest)) };
}

// Names of functions, nodes and invocations need no escapes.
export const to = (page, name = "", filters = {}) => `#/${page}${name ? `/${name}` : ""}${query(filters)}`;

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

export function functionApi(name, part = "", parameters = {}) {
  const [own, namespace] = name.split(/\/(.*)/s, 2).reverse().map(encodeURIComponent);
  const path = `${namespace ? `namespaces/${namespace}/` : ""}functions/${own}${part ? `/${part}` : ""}`;
  return api(path, "", parameters);
}
