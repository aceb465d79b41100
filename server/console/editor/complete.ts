// Suggests the keys and values that the schema allows at the cursor.
import { type Completion, type CompletionSource, insertCompletionText, pickedCompletion, startCompletion } from "@codemirror/autocomplete";
import { type Place, placeOf } from "./place";
import { choices, ITEM, type Path, type Schema, schemaAt } from "./schema";

const WORD = /^[\w/-]*$/;

export function completeManifest(schema: Promise<Schema>): CompletionSource {
  return async ({ state, pos, explicit }) => {
    const line = state.doc.lineAt(pos);
    const [before, after] = [line.text.slice(0, pos - line.from), line.text.slice(pos - line.from)];
    const from = pos - (before.match(/\w[\w/-]*$/)?.[0].length ?? 0);
    const to = pos + (after.match(/^[\w/-]+/)?.[0].length ?? 0);
    // Open suggestions automatically only within a word or after a key. On an empty line, they would capture the Enter key.
    if (!explicit && from === pos && !before.endsWith(": ")) return null;
    const place = placeOf(state.doc.toString(), from, to);
    if (!place) return null;

    const root = await schema;
    const hasColon = state.sliceDoc(to, to + 1) === ":";
    const options = [...values(root, place), ...keys(root, place, from - line.from, hasColon)];
    // Do not suggest a word that is already complete, because the suggestion would also capture the Enter key.
    const finished = (word: string) => !place.siblings && options.some(({ label }) => label === word);
    if (!explicit && finished(state.sliceDoc(from, to))) return null;
    return { from, options, validFor: (word) => WORD.test(word) && !finished(word) };
  };
}

function values(root: Schema, { kind, path }: Place): Completion[] {
  const field = schemaAt(root, kind, path.at(-1) === ITEM ? path.slice(0, -1) : path);
  return choices(schemaAt(root, kind, path)).map((label) => ({
    label,
    info: prose(field === root.properties?.kind ? root.$defs?.[label] : field),
    apply: insert(label),
  }));
}

/** Returns completions for keys. If a list item has not been started yet, the completion also inserts its dash. */
function keys(root: Schema, place: Place, column: number, hasColon: boolean): Completion[] {
  const { kind, siblings, inline } = place;
  if (!siblings) return [];
  const dash = schemaAt(root, kind, place.path).items && !inline && !hasColon ? "- " : "";
  const path: Path = dash ? [...place.path, ITEM] : place.path;
  const { properties = {}, required = [] } = schemaAt(root, kind, path);
  const below = `\n${" ".repeat(column + dash.length + 2)}`;
  return Object.keys(properties)
    .filter((label) => dash || !siblings.includes(label))
    .map((label) => {
      const field = schemaAt(root, kind, [...path, label]);
      const nested = field.items ? `${below}- ` : field.type === "object" && below;
      return {
        label,
        detail: required.includes(label) ? "required" : undefined,
        boost: required.includes(label) ? 1 : 0,
        info: prose(field),
        apply: hasColon ? insert(label) : insert(`${dash}${label}:${(!inline && nested) || " "}`, choices(field).length > 0),
      };
    });
}

/** Replaces the whole word under the cursor, and may go on to suggest what follows. */
function insert(text: string, suggestMore = false): Completion["apply"] {
  return (view, completion, from, to) => {
    const rest = view.state.sliceDoc(to, view.state.doc.lineAt(to).to).match(/^[\w/-]+/)?.[0] ?? "";
    view.dispatch({ ...insertCompletionText(view.state, text, from, to + rest.length), annotations: pickedCompletion.of(completion) });
    if (suggestMore) startCompletion(view);
  };
}

function prose(schema: Schema | undefined): string | undefined {
  return schema?.description?.replaceAll("\n", " ");
}
