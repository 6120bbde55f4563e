// Runs the BullMQ program of docs/guides/task-queues.md with real workers.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { Queue } from "bullmq";
import { packageDir, run, start, temporaryDirectory, until } from "./support/processes.mjs";
import { examplesOf, Project } from "./support/project.mjs";
import { Server } from "./support/server.mjs";

const [example] = examplesOf("docs/guides/task-queues.md");

// The first attempt at an order does what its name says.
const shop = `
import { appendFileSync, existsSync } from "node:fs";

export const connection = { path: process.env.REDIS_SOCKET };

export async function sendReceipt(order) {
  const first = !existsSync(order);
  appendFileSync(order, "");
  if (first && order === "dies") process.kill(process.pid, "SIGKILL");
  if (first && order === "fails") throw new Error("the mail server is down");
  appendFileSync("sent", order + " ");
}

console.log("ready");
`;

function replaced(code, changes) {
  for (const [written, changed] of Object.entries(changes)) {
    assert.ok(code.includes(written), written);
    code = code.replace(written, changed);
  }
  return code;
}

async function setUp(t, retryFailed) {
  const server = await Server.start();
  const path = join(temporaryDirectory(), "redis");
  const redis = await start("redis-server", ["--port", "0", "--unixsocket", path, "--save", ""], /ready to accept connections/i);
  const queue = new Queue("receipts", { connection: { path } });
  const project = new Project();
  project.link(packageDir, ["bullmq"]);
  symlinkSync(packageDir, join(project.dir, "node_modules/holdfast-client"));
  project.write("shop.mjs", shop);
  project.write("worker.mjs", replaced(example, {
    "new Client()": "new Client({ ttlMs: 600_000 })",
    "{ waitMs": `{ retryFailed: ${retryFailed}, waitMs`,
    "{ connection }": "{ connection, lockDuration: 600_000, stalledInterval: 200 }",
  }));
  const env = { ...process.env, HOLDFAST_SERVER: server.address, REDIS_SOCKET: path, NODE_TEST_CONTEXT: undefined };
  const workers = [];
  t.after(async () => {
    for (const worker of workers) await worker.stop();
    await queue.close();
    await redis.stop();
    await server.stop();
  });
  const startWorker = async () => {
    workers.push(await start(process.execPath, ["worker.mjs"], /ready/, { cwd: project.dir, env }));
    return workers.at(-1);
  };
  return { server, path, queue, project, startWorker };
}

function outcomeOf(job) {
  return until("the job's end", async () => {
    const state = await job.getState();
    return ["completed", "failed"].includes(state) && state;
  });
}

for (const retryFailed of [false, true]) {
  test(`a job is done or reported as failed, with retryFailed ${retryFailed}`, async (t) => {
    const { server, path, queue, project, startWorker } = await setUp(t, retryFailed);
    const add = (order) => queue.add("receipt", { order }, { attempts: 3 });
    const later = retryFailed ? "completed" : "failed";
    const { child } = await startWorker();
    assert.equal(await outcomeOf(await add("works")), "completed");
    assert.equal(await outcomeOf(await add("works")), "completed");
    assert.equal(await outcomeOf(await add("fails")), later);

    const died = once(child, "exit");
    const job = await add("dies");
    await died;
    // Both of the dead worker's leases end, the queue's first.
    await run("redis-cli", ["-s", path, "del", queue.toKey(`${job.id}:lock`)]);
    await startWorker();
    await server.untilWaiters("receipt/dies", 1);
    await server.revoke("receipt/dies", { now: true });
    assert.equal(await outcomeOf(job), later);
    assert.equal(readFileSync(join(project.dir, "sent"), "utf8"), retryFailed ? "works fails dies " : "works ");
  });
}
