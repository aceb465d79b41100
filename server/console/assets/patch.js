/**
 * Updates a DOM node in place to match next, which has the same node name. Existing nodes are reused where possible, to preserve scroll
 * position, focus, selection, input and open sections. Children of an element with data-keep are left to another script.
 * @param {Node} node
 * @param {Node} next
 */
export function patch(node, next) {
  if (node.isEqualNode(next)) return;
  if (node instanceof Element && next instanceof Element) {
    patchAttributes(node, next);
    if (!node.hasAttribute("data-keep")) patchChildren(node, next);
  } else {
    node.nodeValue = next.nodeValue;
  }
}

/**
 * @param {Element} element
 * @param {Element} next
 */
function patchAttributes(element, next) {
  for (const name of new Set([...element.getAttributeNames(), ...next.getAttributeNames()])) {
    const value = next.getAttribute(name);
    if (name === "open" || value === element.getAttribute(name)) continue;
    if (value === null) element.removeAttribute(name);
    else element.setAttribute(name, value);
  }
}

/**
 * Patches an element's children. Old and new children are paired by node name and ID, and in order where both are equal.
 * @param {Element} parent
 * @param {Element} next
 */
function patchChildren(parent, next) {
  const unused = Map.groupBy(parent.childNodes, key);
  const children = [...next.childNodes].map((wanted) => {
    const kept = unused.get(key(wanted))?.shift();
    if (kept) patch(kept, wanted);
    return kept ?? wanted;
  });
  for (const node of [...unused.values()].flat()) node.remove();

  let place = parent.firstChild;
  for (const child of children) {
    // Moving an element resets its focus and scroll position, so the text before it moves instead.
    while (child instanceof Element && place instanceof Text) place = place.nextSibling;
    if (child === place) place = place.nextSibling;
    else parent.insertBefore(child, place);
  }
}

/** @param {Node} node */
function key(node) {
  return node instanceof Element ? `${node.nodeName}#${node.id}` : node.nodeName;
}
