// Selects where the tests of behaviour keep their locks: HOLDFAST_TEST_BACKEND is server, engine or pooled.
import { test } from "node:test";
import { Cluster } from "./engine.mjs";
import { Server } from "./server.mjs";

const backend = process.env.HOLDFAST_TEST_BACKEND ?? "server";
export const onServer = backend === "server";

/** Defines a test of something that the engine does not have. */
export const serverTest = onServer ? test : () => {};

export async function startBackend() {
  if (onServer) return Server.start();
  const cluster = await Cluster.start();
  const engine = await cluster.engine(backend === "pooled" ? "pooled" : "direct");
  return Object.assign(engine, { stop: () => cluster.stop() });
}
