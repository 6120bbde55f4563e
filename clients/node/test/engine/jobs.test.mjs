// What the client does with the tables of jobs.
import assert from "node:assert/strict";
import { once } from "node:events";
import { after, describe, test } from "node:test";
import { PostgresGate, engineInstallSql } from "holdfast-client";
import pg from "pg";
import { Cluster, requests, routes } from "../support/engine.mjs";

const cluster = await Cluster.start();
after(() => cluster.stop());
const maxHoldMs = 3_600_000;

describe("a maximum hold", { concurrency: true }, () => {
  for (const route of routes) {
    test(`ends a hung job, also as the first use: ${route}`, async (t) => {
      const engine = await cluster.emptyEngine(route);
      const client = engine.client(t, { ttlMs: 15_000 });
      const bystander = await client.acquire("bystander", { maxHoldMs });
      const hang = async () => {
        const limit = `SELECT revoke_at - since = interval '1 hour' FROM ${requests} WHERE lock = 'a'`;
        assert.deepEqual(await engine.sql(limit), [true]);
        await engine.sql(`UPDATE ${requests} SET revoke_at = now() WHERE lock = 'a'`);
        assert.equal(await engine.client(t).runOnceFor("a", "tuesday", () => {}), true);
      };
      await assert.rejects(client.runOnceFor("a", "monday", { maxHoldMs }, hang), { code: "lock-lost", reason: "max-hold" });
      assert.deepEqual(await engine.runs("a"), [{ outcome: "succeeded" }, { outcome: "lost" }]);
      bystander.check();
    });
  }

  // The release came before the next keepalive, and its error blamed an operator.
  for (const [reason, operator] of [["max-hold", "NULL"], ["revoked", "'ann'"]]) {
    test(`the release of a run names the cause of its loss: ${reason}`, async (t) => {
      const engine = await cluster.engine(routes[0]);
      const revoke = () => engine.sql(`UPDATE ${requests} SET revoke_at = now(), revoked_by = ${operator}`);
      const run = engine.client(t).runOnceFor("a", "monday", { maxHoldMs }, revoke);
      await assert.rejects(run, { code: "lock-lost", reason });
    });
  }
});

for (const route of routes) {
  test(`a skip for a run in another schema fails: ${route}`, async (t) => {
    const engine = await cluster.engine(route);
    const connect = (place) => engine.client(t, { engine: engine.url(place) });
    const bill = (client, options = {}) => client.runOnceFor("billing", "monday", options, assert.fail);
    const production = connect();
    const refusal = { code: "invalid", message: /not run in schema "public", because a run in schema "staging".*lock names.*same schema/ };
    await connect({ query: "schema=staging" }).runOnceFor("billing", "monday", () => assert.rejects(bill(production, { waitMs: 0 }), refusal));
    await assert.rejects(bill(production), refusal);
    assert.equal(await bill(connect({ query: "currentSchema=staging" })), false);
  });
}

test("a missing gate names the client's own installers", async (t) => {
  const engine = await cluster.emptyEngine();
  await engine.sql(engineInstallSql());
  const pool = new pg.Pool({ connectionString: engine.direct });
  t.after(() => pool.end());
  await assert.rejects(engine.client(t).acquire("a", { arm: [new PostgresGate(pool)] }), /postgresInstallSql\(\).*engineInstallSql\(\{ jobRoles/);
});

// The refused confirmation was taken for an operator's revocation.
test("a job whose session ends while it arms is told so", async (t) => {
  const engine = await cluster.engine();
  const client = engine.client(t, { ttlMs: 3_600_000 });
  const gate = { arm: () => engine.sql("SELECT holdfast.holdfast_end(id) FROM holdfast.holdfast_session") };
  await assert.rejects(client.runOnceFor("a", "monday", { arm: [gate], waitMs: 0 }, assert.fail), { reason: "session-ended" });
});

// With the short TTL, a keepalive finds the end of the session. Otherwise the confirmation does.
for (const [when, ttlMs] of [["at its confirmation", 3_600_000], ["while it arms", 30_000]]) {
  test(`a job asks again if it learns ${when} that its session has ended`, async (t) => {
    const engine = await cluster.engine();
    let armings = 0;
    const arm = async ({ signal }) => {
      if (++armings > 1) return;
      await engine.sql("SELECT holdfast.holdfast_end(id) FROM holdfast.holdfast_session");
      if (when === "while it arms" && !signal.aborted) await once(signal, "abort");
    };
    const work = t.mock.fn();
    assert.equal(await engine.client(t, { ttlMs }).runOnceFor("a", "monday", { arm: [{ arm }] }, work), true);
    assert.deepEqual([armings, work.mock.callCount()], [2, 1]);
  });
}
