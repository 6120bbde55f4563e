// Acquires and releases a lock for the benchmark. See worker.go.
// Usage: node worker.mjs holdfast|etcd HOST:PORT LOCK
import { createRequire } from "node:module";
import { createInterface } from "node:readline";

/** @typedef {(work: () => unknown) => Promise<unknown>} WithLock */

/**
 * Loads only the client under test, whose memory is measured.
 * @param {string[]} args
 * @returns {WithLock}
 */
function connect([mode, address = "", name = ""]) {
  if (mode === "etcd") {
    /** @type {typeof import("etcd3")} */
    const { Etcd3 } = createRequire(new URL("../../internal/compat/etcdclients/testdata/", import.meta.url))("etcd3");
    const client = new Etcd3({ hosts: address });
    return (work) => client.lock(name).do(work);
  }
  /** @type {typeof import("holdfast-client")} */
  const { Client } = createRequire(new URL("../../clients/node/", import.meta.url))("holdfast-client");
  const client = new Client({ servers: address });
  return (work) => client.withLock(name, {}, work);
}

/**
 * @param {WithLock} withLock
 * @param {number} seconds
 */
async function pairsPerSecond(withLock, seconds) {
  const began = performance.now();
  let pairs = 0;
  while (performance.now() - began < seconds * 1000) {
    await withLock(() => pairs++);
  }
  return (pairs * 1000) / (performance.now() - began);
}

const withLock = connect(process.argv.slice(2));
const lines = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
for await (const line of lines) {
  if (line === "hold") {
    await withLock(() => {
      console.log("ok");
      return lines.next();
    });
    console.log("ok");
  } else {
    console.log(String(await pairsPerSecond(withLock, Number(line))));
  }
}
