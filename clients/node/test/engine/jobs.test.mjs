// What the client does with the tables of jobs.
import assert from "node:assert/strict";
import { after, describe, test } from "node:test";
import { PostgresGate, engineInstallSql } from "holdfast-client";
import pg from "pg";
import { Cluster, routes } from "../support/engine.mjs";
import { runScript } from "../support/processes.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());
await cluster.sql("CREATE ROLE app LOGIN");
const maxHoldMs = 3_600_000;
const grantAll = "GRANT USAGE ON SCHEMA holdfast TO app; GRANT ALL ON ALL TABLES IN SCHEMA holdfast TO app";

/** Starts a job in a process of its own, and returns its result and its warnings. */
function runJob(url) {
  return runScript(`
    process.emitWarning = (message) => console.log(message);
    console.log(await new Client({ engine: "${url}", ttlMs: 120_000 }).runOnceFor("billing", "monday", () => {}));`);
}

describe("a maximum hold", { concurrency: true }, () => {
  for (const route of routes) {
    test(`ends a hung job, also as the first use: ${route}`, async (t) => {
      const engine = await cluster.emptyEngine(route);
      const client = engine.client(t, { ttlMs: 15_000 });
      const bystander = await client.acquire("bystander", { maxHoldMs });
      const hang = async () => {
        const limit = `SELECT due - since = interval '1 hour' FROM holdfast.holdfast_job_revocation
          JOIN holdfast.holdfast_lock_request USING (lock, number) WHERE lock = 'a'`;
        assert.deepEqual(await engine.sql(limit), [true]);
        await engine.sql("UPDATE holdfast.holdfast_job_revocation SET due = now() WHERE lock = 'a'");
        assert.equal(await engine.client(t).runOnceFor("a", "tuesday", () => {}), true);
      };
      await assert.rejects(client.runOnceFor("a", "monday", { maxHoldMs }, hang), { code: "lock-lost", reason: "max-hold" });
      assert.deepEqual(await engine.runs("a"), [{ outcome: "succeeded" }, { outcome: "lost" }]);
      bystander.check();
    });
  }

  test("names the right that a role lacks", async (t) => {
    const engine = await cluster.emptyEngine();
    await engine.client(t).withLock("a", () => {});
    await engine.sql(grantAll);
    const client = engine.client(t, { engine: engine.url({ login: "app" }) });
    await engine.sql("REVOKE INSERT ON holdfast.holdfast_job_revocation FROM app");
    await assert.rejects(client.acquire("a", { maxHoldMs }), { code: "invalid", message: /lacks rights/ });
    await engine.sql(engineInstallSql({ jobRoles: ["app"] }));
    await client.withLock("a", { maxHoldMs }, () => {});
  });
});

test("a skip warns of a run in another schema, and never fails for that", async () => {
  const engine = await cluster.engine();
  const staging = engine.url({ query: "schema=staging" });
  assert.equal(await runJob(staging), "true\n");
  assert.equal(await runJob(staging), "false\n");
  assert.match(await runJob(engine.url()), /^job "billing" is skipped in schema "public" because of a run in schema "staging".*\nfalse\n$/);
  await engine.sql(`${grantAll}; REVOKE ALL ON holdfast.holdfast_job_note FROM app`);
  assert.equal(await runJob(engine.url({ login: "app" })), "false\n");
  await engine.sql("ALTER TABLE holdfast.holdfast_job_note RENAME origin TO gone");
  assert.equal(await runJob(engine.url()), "false\n");
});

test("a missing gate names the client's own installers", async (t) => {
  const engine = await cluster.emptyEngine();
  await engine.sql(engineInstallSql());
  const pool = new pg.Pool({ connectionString: engine.direct });
  t.after(() => pool.end());
  await assert.rejects(engine.client(t).acquire("a", { arm: [new PostgresGate(pool)] }), /postgresInstallSql\(\).*engineInstallSql\(\{ jobRoles/);
});
