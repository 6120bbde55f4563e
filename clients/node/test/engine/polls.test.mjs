// When a waiter behind a pooler polls.
import assert from "node:assert/strict";
import { performance } from "node:perf_hooks";
import { after, test } from "node:test";
import { Cluster, requests } from "../support/engine.mjs";
import { startForwarder } from "../support/forwarder.mjs";
import { until } from "../support/processes.mjs";
import { importSource, sharedCases } from "../support/shared-cases.mjs";

const { paceAfter, pollPauseMs, restMs } = await importSource("engine/pace.ts");
const cluster = await Cluster.start();
after(() => cluster.stop());

test("the pause between polls follows the shared cases", () => {
  for (const { name, answers, turn, locks, pause } of sharedCases("poll-pauses")) {
    let pace;
    for (const { at, number, held, waiters } of answers) pace = paceAfter(pace, { ticket: BigInt(number), grantedAt: at - held, answeredAt: at, waiters });
    assert.equal(pollPauseMs(pace, BigInt(turn), locks), pause, name);
  }
});

test("the rest of a waiter that is far back follows the shared cases", () => {
  for (const { name, average, held, ahead, rest } of sharedCases("poll-rests")) {
    assert.equal(restMs({ grantedAt: 0, answeredAt: held, averageMs: average }, ahead), rest, name);
  }
});

// Forty idle waiters kept the database busy.
test("a waiter that is far back polls rarely", async (t) => {
  const engine = await cluster.engine("pooled");
  const forwarder = await startForwarder(engine.address);
  const holder = await engine.client(t).acquire("a");
  await engine.sql(`UPDATE ${requests} SET since = now() - interval '1 h';
    SELECT holdfast.holdfast_open(7, 'crowd', 3600000, 'c', '', '');
    SELECT holdfast.holdfast_acquire('crowd', i, 1, 'a', false) FROM generate_series(1, 40) AS i`);
  const polls = () => forwarder.queries(/"action":"acquire"/).length;
  const began = performance.now();
  const waiter = engine.client(t, { engine: engine.url({ address: forwarder.address }) }).withLock("a", () => {});
  await until("polls", () => polls() >= 5);
  assert.ok(performance.now() - began > 2000); // A stall can only add to it.
  await engine.expel("crowd");
  await holder.release();
  await waiter;
});

// Each granted lock was idle until its waiter's next regular poll.
test("a waiter polls early while grants are quick", async (t) => {
  const engine = await cluster.engine("pooled");
  const [forwarder, operator] = [await startForwarder(engine.address), await engine.connect(t)];
  const holder = await engine.client(t).acquire("a");
  const began = performance.now();
  const waiter = engine.client(t, { engine: engine.url({ address: forwarder.address }) }).withLock("a", () => {});
  await until("early polls", async () => {
    await operator.query(`UPDATE ${requests} SET ticket = ticket + 100, since = now() WHERE state = 'held'`);
    // Regular polls are 100 ms apart, so no stall lets them reach this count.
    return forwarder.queries(/"action":"acquire"/).length > 10 + (performance.now() - began) / 95;
  });
  await holder.release();
  await waiter;
});

// By its token numbers, a slow lock among busy ones would seem to change hands a thousand times as often.
test("the pace does not count the grants of other locks", async (t) => {
  const engine = await cluster.engine("pooled");
  const [forwarder, operator] = [await startForwarder(engine.address), await engine.connect(t)];
  const holder = await engine.client(t).acquire("a");
  const waiter = engine.client(t, { engine: engine.url({ address: forwarder.address }) }).withLock("a", () => {});
  await engine.untilWaiters("a", 1);
  const polls = () => forwarder.queries(/"action":"acquire"/).length;
  const [earlier, began] = [polls(), performance.now()];
  await until("polls", async () => {
    // The holder's number rises as if other locks had taken numbers, but the queue does not move.
    await operator.query(`UPDATE ${requests} SET number = number + 1000, since = now() WHERE state = 'held'`);
    return polls() >= earlier + 20;
  });
  // Regular polls are 100 ms apart, and a stall can only add to that.
  assert.ok(polls() - earlier <= 2 + forwarder.logins + (performance.now() - began) / 95, `${polls() - earlier} polls`);
  await holder.release();
  await waiter;
});

// Otherwise the database's load would grow with the number of waiters.
test("only a client's first waiter for a lock polls early", async (t) => {
  const engine = await cluster.engine("pooled");
  const [forwarder, operator] = [await startForwarder(engine.address), await engine.connect(t)];
  const holder = await engine.client(t).acquire("a");
  const client = engine.client(t, { engine: engine.url({ address: forwarder.address }) });
  const queue = async (place) => {
    const done = client.withLock("a", () => {});
    await engine.untilWaiters("a", place);
    const { rows: [{ lane, n }] } = await operator.query(`SELECT lane, n FROM ${requests} WHERE state = 'waiting' ORDER BY ticket DESC LIMIT 1`);
    return { done, asks: () => forwarder.queries(new RegExp(`"lane":"${lane}","n":"${n}",`)).length };
  };
  const first = await queue(1);
  const grantQuickly = (polls) => {
    const earlier = first.asks();
    return until("polls of the first waiter", async () => {
      await operator.query(`UPDATE ${requests} SET ticket = ticket + 100, since = now() WHERE state = 'held'`);
      return first.asks() >= earlier + polls;
    });
  };
  await grantQuickly(5); // The second waiter then finds a known pace.
  const second = await queue(2);
  await grantQuickly(20);
  // It asks when it arrives, and once more after a lost connection.
  assert.ok(second.asks() <= 1 + forwarder.logins, `${second.asks()} polls`);
  await holder.release();
  await Promise.all([first.done, second.done]);
});

// Otherwise only a keepalive would tell it of its grant.
test("the second waiter polls once the first has left", async (t) => {
  const engine = await cluster.engine("pooled");
  const forwarder = await startForwarder(engine.address);
  const holder = await engine.client(t).acquire("a");
  const client = engine.client(t, { engine: engine.url({ address: forwarder.address }) });
  const leaving = new AbortController();
  const first = client.acquire("a", { signal: leaving.signal });
  await engine.untilWaiters("a", 1);
  const second = client.withLock("a", () => {});
  await engine.untilWaiters("a", 2);
  leaving.abort();
  await assert.rejects(first);
  const polls = () => forwarder.queries(/"action":"acquire"/).length;
  const earlier = polls();
  await until("polls of the second waiter", () => polls() >= earlier + 5);
  await holder.release();
  await second;
});
