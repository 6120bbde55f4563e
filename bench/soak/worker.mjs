// The soak's worker for the TypeScript client. soak.go has the protocol, and worker.go the same work.
import assert from "node:assert/strict";
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

const load = createRequire(new URL("../../clients/node/", import.meta.url));
/** @type {typeof import("holdfast-client")} */
const { Client, PostgresGate } = load("holdfast-client");
/** @type {typeof import("pg")} */
const { Pool } = load("pg");

const dayMs = 86_400_000;
const ledgerKeys = 5;
const limits = { waitMs: 600_000, maxHoldMs: 600_000 };
const keyed = { ...limits, rememberMs: 7 * dayMs };

const address = process.env.SOAK_DATABASE_URL;
const client = new Client({ engine: address });
const gate = new PostgresGate(new Pool({ connectionString: address }));

const succeed = () => Promise.resolve();
const decline = () => Promise.reject(new Error("the payment was declined"));

/** @param {number} number */
async function order(number) {
  const name = `order/${number}`;
  const kind = number % 20;
  if (kind === 0) {
    await assert.rejects(client.runOnceFor(name, "charge", keyed, decline), /declined/);
    assert.ok(await client.runOnceFor(name, "charge", { ...keyed, retryFailed: true }, succeed));
  } else if (kind === 1) {
    assert.ok(await client.runOnceFor(name, "charge", keyed, succeed));
    assert.equal(await client.runOnceFor(name, "charge", keyed, succeed), false);
  } else if (kind === 2) {
    await client.withLocks([{ name, maxHoldMs: limits.maxHoldMs }, `${name}/stock`], succeed);
  } else if (kind === 3) {
    await client.withLock(name, { waitMs: 0 }, succeed);
  } else if (number % 2 === 0) {
    assert.ok(await client.runOnceFor(name, "charge", keyed, succeed));
  } else {
    await client.withLock(name, limits, succeed);
  }
}

/** @param {string} key */
async function postToLedger(key) {
  assert.ok(await client.runOnceFor("ledger", key, { ...keyed, arm: [gate] }, succeed));
}

const nightly = await client.acquire("nightly", { maxHoldMs: 400 * dayMs });
for await (const line of createInterface({ input: process.stdin })) {
  const [first = 0, count = 0] = line.split(" ").map(Number);
  await Promise.all([
    ...Array.from({ length: ledgerKeys }, (_, i) => postToLedger(`${first}-${i}`)),
    ...Array.from({ length: count }, (_, i) => order(first + i)),
  ]);
  await client.lead("primary", succeed);
  await client.inspect("nightly");
  nightly.check();
  console.log("ok");
}
