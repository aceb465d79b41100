// Finds where the cursor is in the structure of a manifest.
import { yamlLanguage } from "@codemirror/lang-yaml";
import type { SyntaxNode } from "@lezer/common";
import { ITEM, type Path } from "./schema";

export interface Place {
  /** The kind of the cursor's document, or "". */
  kind: string;
  /** The path to the value under the cursor or, if the cursor is on a key, to that key's mapping. */
  path: Path;
  /** If the cursor is on a key, the other keys of the same mapping. */
  siblings?: string[];
  /** Whether the cursor is between braces or brackets. */
  inline: boolean;
}

/**
 * Locates the possibly empty word between two offsets in the manifest. Returns nothing in comments and quoted or multi-line text.
 *
 * Half-typed text is rarely valid YAML, so the word is replaced with a valid placeholder before parsing: a key if the word starts a line or
 * a list item, and otherwise a value.
 */
export function placeOf(source: string, from: number, to: number): Place | undefined {
  const [before, after] = [source.slice(0, from), source.slice(to)];
  const startsLine = /^ *(- +)*$/.test(before.slice(before.lastIndexOf("\n") + 1));
  const text = before + (startsLine && !after.startsWith(":") ? "x: " : "x") + after;
  const word = yamlLanguage.parser.parse(text).resolveInner(from, 1);
  // After "size:" without a space, YAML treats the word as part of the preceding text.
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
