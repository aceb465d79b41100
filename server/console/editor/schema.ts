// Reads the JSON Schema of manifests, as far as internal/tools/schemagen uses that standard.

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

/** The step into an item of a list. Other steps are keys. */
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

/** Follows a reference. Of an item that may be a name or an object, it returns the object. */
function resolve(root: Schema, schema: Schema): Schema {
  const reference = schema.$ref ?? schema.anyOf?.find((option) => option.$ref)?.$ref;
  return reference ? { ...root.$defs?.[reference.replace("#/$defs/", "")], ...schema } : schema;
}

/** Returns the values that a field may have, if they can be listed. The empty one stands for leaving the field out. */
export function choices(schema: Schema): string[] {
  if (schema.const) return [schema.const];
  return schema.type === "boolean" ? ["true", "false"] : (schema.enum?.filter((value) => value !== "") ?? []);
}
