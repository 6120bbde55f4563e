// Builds dist/. With --no-types it skips the declarations, which take most of the time.
import { execFileSync } from "node:child_process";
import { rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
rmSync("dist", { recursive: true, force: true });

const common = { bundle: true, platform: "node", target: "node20", logLevel: "warning" };

// The worker is embedded as a string, because bundlers lose worker files.
const worker = buildSync({ ...common, entryPoints: ["src/renewal/worker.ts"], format: "cjs", write: false });
const library = { ...common, entryPoints: ["src/index.ts"], define: { WORKER_SOURCE: JSON.stringify(worker.outputFiles[0].text) } };

// Node.js loads one CommonJS build for both import and require, so each class exists once.
buildSync({ ...library, format: "cjs", outfile: "dist/index.js" });
for (const wrapper of ["dist/index.mjs", "dist/index.d.mts"]) {
  writeFileSync(wrapper, 'export * from "./index.js";\n');
}

// Bundlers use this build for both. In an ES module bundle, require("node:http") would fail.
buildSync({ ...library, format: "esm", outfile: "dist/bundler.mjs" });

if (!process.argv.includes("--no-types")) {
  const tsc = createRequire(import.meta.url).resolve("typescript/bin/tsc");
  execFileSync(process.execPath, [tsc, "--emitDeclarationOnly", "--noCheck"], { stdio: "inherit" });
}
