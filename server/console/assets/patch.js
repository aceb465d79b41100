/**
 * Makes a node look like another of the same name. Nodes are kept wherever possible, and with them the reader's scroll position, focus,
 * selection, input and open sections. The children of an element with the attribute data-keep belong to another script.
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
 * Matches children by name and ID, and those that are alike in both by order.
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
