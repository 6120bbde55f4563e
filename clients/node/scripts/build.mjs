// Builds dist/. With --no-types it skips the declarations, which take most of the time.
// Only --clean removes files, because tests may be using an earlier build.
import { execFileSync } from "node:child_process";
import { mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { fileURLToPath } from "node:url";
import { buildSync } from "esbuild";

process.chdir(fileURLToPath(new URL("..", import.meta.url)));
if (process.argv.includes("--clean")) rmSync("dist", { recursive: true, force: true });
mkdirSync("dist", { recursive: true });

/** Replaces a file of dist/ atomically. */
function write(name, text) {
  const temporary = `build-${process.pid}.tmp`;
  writeFileSync(temporary, text);
  renameSync(temporary, `dist/${name}`);
}

function bundle(options) {
  return buildSync({ bundle: true, platform: "node", target: "node20", logLevel: "warning", write: false, ...options }).outputFiles[0].text;
}

// The worker is embedded as a string, because bundlers lose worker files.
const worker = bundle({ entryPoints: ["src/renewal/worker.ts"], format: "cjs" });
const library = { entryPoints: ["src/index.ts"], define: { WORKER_SOURCE: JSON.stringify(worker) } };

// Node.js loads one CommonJS build for both import and require, so each class exists once.
write("index.js", bundle({ ...library, format: "cjs" }));
for (const wrapper of ["index.mjs", "index.d.mts"]) {
  write(wrapper, 'export * from "./index.js";\n');
}

// Bundlers use this build for both. In an ES module bundle, require("node:http") would fail.
write("bundler.mjs", bundle({ ...library, format: "esm" }));

if (!process.argv.includes("--no-types")) {
  const tsc = createRequire(import.meta.url).resolve("typescript/bin/tsc");
  execFileSync(process.execPath, [tsc, "--emitDeclarationOnly", "--noCheck"], { stdio: "inherit" });
}
