// Creates and updates DOM elements. Strings always become text nodes, never markup.

export const find = (selector) => document.querySelector(selector);

// el("td.number", ...children) creates an element with classes. It flattens arrays and
// omits null, false and "".
export function el(name, ...children) {
  const [tag, ...classes] = name.split(".");
  const element = document.createElement(tag);
  if (classes.length > 0) element.className = classes.join(" ");
  for (const child of children.flat(Infinity)) {
    if (child instanceof Node) element.append(child);
    else if (child || child === 0) element.append(harmless(String(child)));
  }
  return element;
}

export function withAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, value);
  return element;
}

// harmless escapes control characters and characters that reorder text, as kvcli does. Keys arrive
// already quoted.
function harmless(text) {
  return text.replace(/[\p{Cc}\p{Bidi_Control}]/gu, (c) => "\\u" + c.charCodeAt(0).toString(16).padStart(4, "0"));
}

// update replaces an element's content. It changes only the nodes that differ, which preserves
// focus and scroll position.
export function update(element, ...children) {
  patchChildren(element, el("div", children));
}

// updateUnlessSelected skips the update while text in the element is selected, so that the user
// can copy it.
export function updateUnlessSelected(element, ...children) {
  const selection = getSelection();
  const held = !selection.isCollapsed && selection.containsNode(element, true);
  element.classList.toggle("held", held);
  if (!held) update(element, children);
}

function patchChildren(old, wanted) {
  const children = [...wanted.childNodes];
  while (old.childNodes.length > children.length) old.lastChild.remove();
  children.forEach((child, i) => (old.childNodes[i] ? patch(old.childNodes[i], child) : old.append(child)));
}

function patch(old, wanted) {
  if (old.isEqualNode(wanted)) return;
  if (old.nodeName !== wanted.nodeName || old instanceof Text) {
    old.replaceWith(wanted);
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (name === "style") old.style.cssText = value; // the content policy forbids setting the attribute
    else old.setAttribute(name, value);
  }
  patchChildren(old, wanted);
}
