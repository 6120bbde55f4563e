// Runs empty run-once jobs for the benchmark. See worker.go.
// Usage: node once.mjs once HOST:PORT LOCK CALLERS
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { createInterface } from "node:readline";

const [, address = "", prefix = "", callers = ""] = process.argv.slice(2);
const load = createRequire(resolve(process.env.BENCH_TREE ?? ".", "clients/node/package.json"));
/** @type {typeof import("holdfast-client")} */
const { Client } = load("holdfast-client");
const client = new Client({ servers: address });
const names = Array.from({ length: Number(callers) }, (_, i) => `${prefix}-${i}`);
let jobs = 0;
for await (const line of createInterface({ input: process.stdin })) {
  const before = jobs;
  const end = performance.now() + Number(line) * 1000;
  await Promise.all(names.map(async (name) => {
    while (performance.now() < end) await client.runOnceFor(name, String(++jobs), {}, () => {});
  }));
  console.log(String(jobs - before));
}
