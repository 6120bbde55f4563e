// Starts a separate client for each lock name on standard input. See main.go.
// Usage: BENCH_TREE=CHECKOUT node worker.mjs
import { createRequire } from "node:module";
import { resolve } from "node:path";
import { createInterface } from "node:readline";

/** @type {typeof import("holdfast-client")} */
const { Client } = createRequire(import.meta.url)(resolve(process.env.BENCH_TREE ?? ".", "clients/node/dist/index.js"));

/** A dropped grant would be released. */
const grants = new Set();

/**
 * @param {string} event
 * @param {unknown} error
 */
function report(event, error) {
  console.log(event, String(error).replaceAll("\n", " "));
}

/** @param {string} name */
async function hold(name) {
  const client = new Client({ ttlMs: 1000 * Number(process.env.BENCH_TTL_SECONDS) });
  console.log("asked");
  const grant = await client.acquire(name);
  grants.add(grant);
  console.log("held");
  grant.onLost((error) => report("lost", error));
}

for await (const name of createInterface({ input: process.stdin })) {
  hold(name).catch((error) => report("failed", error));
}
process.exit(0);
