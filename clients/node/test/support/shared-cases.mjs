import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { buildSync } from "esbuild";
import { packageDir } from "./processes.mjs";

/** Returns the cases that all clients share, with this client's deliberate differences applied. */
export function sharedCases(name, list = "cases") {
  const { [list]: section } = JSON.parse(readFileSync(join(packageDir, `../conformance/testdata/${name}.json`), "utf8"));
  const cases = section.cases ?? section;
  assert.ok(cases.length > 0);
  return cases.map((each) => ({ ...each, ...each.differs?.node }));
}

/** Imports a module of src/ that the package does not export. */
export function importSource(path) {
  const { outputFiles } = buildSync({ entryPoints: [join(packageDir, "src", path)], bundle: true, platform: "node", format: "esm", write: false });
  return import(`data:text/javascript,${encodeURIComponent(outputFiles[0].text)}`);
}
