// Finds where the cursor is in the structure of a manifest.
import { yamlLanguage } from "@codemirror/lang-yaml";
import type { SyntaxNode } from "@lezer/common";
import { ITEM, type Path } from "./schema";

export interface Place {
  /** The kind of the cursor's document, or "". */
  kind: string;
  /** Leads to the value under the cursor or, on a key, to its mapping. */
  path: Path;
  /** On a key, the other keys of its mapping. */
  siblings?: string[];
  /** Whether the cursor is between braces or brackets. */
  inline: boolean;
}

/**
 * Returns the place of the word between two offsets, which may be empty, or nothing in comments and quoted or multi-line text.
 *
 * What is being typed is rarely valid YAML, so the word is replaced with a stand-in that is: a key where it starts a line or an item
 * of a list, and otherwise a value.
 */
export function placeOf(source: string, from: number, to: number): Place | undefined {
  const [before, after] = [source.slice(0, from), source.slice(to)];
  const startsLine = /^ *(- +)*$/.test(before.slice(before.lastIndexOf("\n") + 1));
  const text = before + (startsLine && !after.startsWith(":") ? "x: " : "x") + after;
  const word = yamlLanguage.parser.parse(text).resolveInner(from, 1);
  // After "size:" without a blank, the word only continues another.
  if (word.name !== "Literal" || word.from !== from) return undefined;

  const read = (node: SyntaxNode | null | undefined) => (node ? text.slice(node.from, node.to).replace(/^["']|["']$/g, "") : "");
  const keyOf = (pair: SyntaxNode) => read(pair.getChild("Key"));
  const place: Place = { kind: "", path: [], inline: false };
  let node = word.parent;
  if (node?.name === "Key") {
    node = node.parent?.parent ?? null;
    place.siblings = node?.getChildren("Pair").map(keyOf);
  }
  for (; node; node = node.parent) {
    if (node.name === "Pair") place.path.unshift(keyOf(node));
    if (node.name === "Item") place.path.unshift(ITEM);
    if (node.name.startsWith("Flow")) place.inline = true;
    if (node.parent?.name === "Document") place.kind = read(node.getChildren("Pair").find((pair) => keyOf(pair) === "kind")?.lastChild);
  }
  return place;
}
