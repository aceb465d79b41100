// Bundles the editor into ../assets/built, with the licences of the packages in it and their entries for an SBOM.
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { buildSync } from "esbuild";

const built = "../assets/built";

const { outputFiles, metafile } = buildSync({
  entryPoints: ["main.ts"],
  outfile: `${built}/editor.js`,
  bundle: true,
  minify: true,
  format: "esm",
  target: "es2022",
  banner: { js: "/*! Includes CodeMirror. For copyright and licences, see editor-licenses.txt beside this file. */" },
  metafile: true,
  write: false,
});

/** @type {Record<string, {version: string, license: string, integrity: string}>} */
const locked = JSON.parse(readFileSync("package-lock.json", "utf8")).packages;
const packages = Object.entries(locked)
  .filter(([path]) => Object.keys(metafile.inputs).some((input) => input.startsWith(`${path}/`)))
  .map(([path, entry]) => ({ ...entry, path, name: path.replace(/.*node_modules\//, "") }));

const notices = packages.map(({ name, version, path }) => `${name} ${version}\n\n${readFileSync(`${path}/LICENSE`, "utf8")}`);

const components = packages.map(({ name, version, license, integrity }) => {
  const purl = `pkg:npm/${name.replace("@", "%40")}@${version}`;
  const hashes = [{ alg: "SHA-512", content: Buffer.from(integrity.replace("sha512-", ""), "base64").toString("hex") }];
  return { "bom-ref": purl, type: "library", name, version, scope: "required", hashes, licenses: [{ license: { id: license } }], purl };
});

mkdirSync(built, { recursive: true });
writeFileSync(`${built}/editor-licenses.txt`, ["The manifest editor of Provisionr's console includes these packages.\n", ...notices].join("\n\n"));
writeFileSync(`${built}/editor-components.json`, JSON.stringify(components));
// The bundle comes last, because make takes it for the sign that all is done.
for (const { path, contents } of outputFiles) writeFileSync(path, contents);
