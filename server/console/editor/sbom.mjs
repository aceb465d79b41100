// Adds the editor's packages to the CycloneDX SBOM of a server, whose generator sees only Go modules.
// Usage: node sbom.mjs FILE
import { readFileSync, writeFileSync } from "node:fs";

const file = process.argv[2] ?? "";
const sbom = JSON.parse(readFileSync(file, "utf8"));

/** @type {{"bom-ref": string}[]} */
const components = JSON.parse(readFileSync(new URL("../assets/built/editor-components.json", import.meta.url), "utf8"));
/** @type {{ref: string, dependsOn?: string[]}[]} */
const dependencies = sbom.dependencies;

const server = dependencies.find(({ ref }) => ref === sbom.metadata.component["bom-ref"]);
if (!server?.dependsOn) throw new Error(`${file} does not list the server's dependencies`);
server.dependsOn.push(...components.map((component) => component["bom-ref"]));
sbom.components.push(...components);
writeFileSync(file, `${JSON.stringify(sbom, null, 2)}\n`);
