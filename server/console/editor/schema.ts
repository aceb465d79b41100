// Reads the JSON Schema of manifests. Only the subset that internal/tools/schemagen generates is supported.

export interface Schema {
  $defs?: Record<string, Schema>;
  $ref?: string;
  additionalProperties?: Schema | false;
  anyOf?: Schema[];
  const?: string;
  description?: string;
  enum?: string[];
  items?: Schema;
  properties?: Record<string, Schema>;
  required?: string[];
  type?: string | string[];
}

/** The path element that stands for a list item. All other path elements are keys. */
export const ITEM = Symbol("item");
export type Path = (string | typeof ITEM)[];

/** Returns the schema at a path in a document, or an empty one if there is no such field. */
export function schemaAt(root: Schema, kind: string, path: Path): Schema {
  const kinds = root.properties?.kind;
  if (path.length === 1 && path[0] === "kind") return kinds ?? {};
  let schema = (kinds?.enum?.includes(kind) && root.$defs?.[kind]) || root;
  for (const step of path) {
    const next = step === ITEM ? schema.items : (schema.properties?.[step] ?? schema.additionalProperties);
    schema = resolve(root, next || {});
  }
  return schema;
}

/** Resolves a schema reference. If an item may be either a name or an object, returns the object's schema. */
function resolve(root: Schema, schema: Schema): Schema {
  const reference = schema.$ref ?? schema.anyOf?.find((option) => option.$ref)?.$ref;
  return reference ? { ...root.$defs?.[reference.replace("#/$defs/", "")], ...schema } : schema;
}

/** Returns a field's allowed values, if they can be listed. In the schema, the empty value means that the field is omitted. */
export function choices(schema: Schema): string[] {
  if (schema.const) return [schema.const];
  return schema.type === "boolean" ? ["true", "false"] : (schema.enum?.filter((value) => value !== "") ?? []);
}
