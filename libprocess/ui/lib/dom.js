// A small virtual DOM. Strings always become text nodes, and patching keeps focus, selection and scroll positions.

/** @typedef {Record<string, any>} Props */
/** @typedef {string | number | boolean | null | undefined | VNode | Children} Child */
/** @typedef {Child[]} Children */

const SVG = "http://www.w3.org/2000/svg";

export class VNode {
  /** @param {string} tag @param {Props} props @param {Child[]} children */
  constructor(tag, props, children) {
    this.tag = tag;
    this.props = props;
    this.children = children;
  }
}

/**
 * Describes an element: `h("a.button.primary", { href }, "Text")`. The properties are optional. `on…` adds a listener,
 * `style` is an object, a changed `key` replaces the element, and `updated` is called with the element after each patch.
 * @param {string} selector
 * @param {Props | Child} [first]
 * @param {Child[]} children
 */
export function h(selector, first, ...children) {
  const [tag, ...classes] = selector.split(".");
  const hasProps = typeof first === "object" && first?.constructor === Object;
  const props = hasProps ? { .../** @type {Props} */ (first) } : {};
  props.class = [...classes, props.class].filter(Boolean).join(" ") || undefined;
  return new VNode(tag, props, hasProps ? children : [/** @type {Child} */ (first), ...children]);
}

/** @type {WeakMap<Node, VNode>} */
const rendered = new WeakMap();

/** An absent child leaves an empty text node, so that its siblings keep their positions.
 * @param {Child} child @returns {(VNode | string)[]} */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  if (child instanceof VNode) return [child];
  return [child === null || child === undefined || typeof child === "boolean" ? "" : String(child)];
}

/** Makes the content of `parent` match `content`.
 * @param {Element} parent @param {Child} content */
export function patch(parent, content) {
  const children = flatten(content);
  const nodes = [...parent.childNodes];
  children.forEach((child, index) => {
    const old = nodes[index];
    const node = old && fits(old, child) ? old : create(parent, child);
    if (!old) parent.append(node);
    else if (node !== old) old.replaceWith(node);
    if (child instanceof VNode) update(/** @type {HTMLElement} */ (node), child);
    else if (node.nodeValue !== child) node.nodeValue = child;
  });
  nodes.slice(children.length).forEach((node) => node.remove());
}

/** @param {Node} node @param {VNode | string} child */
function fits(node, child) {
  if (typeof child === "string") return node instanceof Text;
  const old = rendered.get(node);
  return old?.tag === child.tag && old.props.key === child.props.key;
}

/** @param {Element} parent @param {VNode | string} child */
function create(parent, child) {
  if (typeof child === "string") return document.createTextNode(child);
  const isSvg = child.tag === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

/** @param {HTMLElement} element @param {VNode} node */
function update(element, node) {
  const old = rendered.get(element)?.props ?? {};
  rendered.set(element, node);
  // Children first, because a select needs its options before its value.
  patch(element, node.children);
  for (const name of Object.keys({ ...old, ...node.props })) set(element, name, node.props[name], old[name]);
  node.props.updated?.(element);
}

/** @param {any} element @param {string} name @param {any} value @param {any} old */
function set(element, name, value, old) {
  if (name === "key" || name === "updated") return;
  if (name === "style") {
    for (const property of Object.keys({ ...old, ...value })) element.style.setProperty(property, value?.[property] ?? "");
  } else if (name.startsWith("on")) {
    element[name] = value ?? null;
  } else if (name === "checked") {
    element.checked = Boolean(value);
  } else if (name === "value") {
    if (element !== document.activeElement && element.value !== String(value ?? "")) element.value = value ?? "";
  } else if (value !== old) {
    const unsafe = name === "href" && !/^(#|\/|https?:\/\/)/i.test(value);
    if (value === undefined || value === null || value === false || unsafe) element.removeAttribute(name);
    else element.setAttribute(name, value === true ? "" : value);
  }
}
