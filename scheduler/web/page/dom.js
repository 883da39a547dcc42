// Describes elements, and makes the document match. Text only ever becomes a text node or an
// attribute's value: nothing here parses HTML, so what users wrote cannot become markup.

const SVG = "http://www.w3.org/2000/svg";
const described = new WeakMap();

// h("a.name.bold", {href}, ...children). The attributes may be left out. `key` keeps an element
// with its row while rows move; `style` is an object, since the page's policy forbids the
// attribute; `on...` are functions. Children that are null, undefined, false or "" are left out.
export function h(selector, ...rest) {
  const [tag, ...classes] = selector.split(".");
  const given = rest[0]?.constructor === Object ? rest.shift() : {};
  const names = [...classes, given.class].filter(Boolean).join(" ");
  return new Description(tag, { ...given, class: names || null }, rest);
}

class Description {
  constructor(tag, { key, ...attributes }, children) {
    Object.assign(this, { tag, key, attributes, children });
  }
}

function setAttribute(element, name, value, before) {
  if (name.startsWith("on")) {
    element[name] = typeof value === "function" ? value : null;
  } else if (name === "style") {
    for (const property of Object.keys({ ...before, ...value })) {
      element.style.setProperty(property, value?.[property] ?? "");
    }
  } else if (name === "value") {
    if (element !== document.activeElement) element.value = value ?? "";
  } else if (value === null || value === undefined || value === false) {
    element.removeAttribute(name);
  } else if (value !== before) {
    element.setAttribute(name, value === true ? "" : value);
  }
}

function update(element, description) {
  const before = described.get(element)?.attributes ?? {};
  for (const name of Object.keys({ ...before, ...description.attributes })) {
    setAttribute(element, name, description.attributes[name], before[name]);
  }
  described.set(element, description);
  patch(element, description.children);
}

function create(parent, child) {
  if (!(child instanceof Description)) return document.createTextNode("");
  const drawn = child.tag === "svg" || parent.namespaceURI === SVG;
  return drawn ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

const kindOf = (child) => (child instanceof Description ? `${child.tag} ${child.key ?? ""}` : "");

// Nodes that stay are changed in place, so that focus, selection and scrolling outlive an update.
export function patch(parent, children) {
  const wanted = [children].flat(Infinity).filter((c) => ![null, undefined, false, ""].includes(c));
  const unused = new Map();
  for (const node of parent.childNodes) {
    const kind = kindOf(described.get(node));
    if (!unused.has(kind)) unused.set(kind, []);
    unused.get(kind).push(node);
  }
  const nodes = wanted.map((child) => unused.get(kindOf(child))?.shift() ?? create(parent, child));
  for (const node of [...unused.values()].flat()) node.remove();

  let next = parent.firstChild;
  nodes.forEach((node, i) => {
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
    if (wanted[i] instanceof Description) update(node, wanted[i]);
    else if (node.data !== String(wanted[i])) node.data = wanted[i];
  });
}

// Tells those who use a screen reader.
export function say(text) {
  document.getElementById("said").textContent = text;
}
