// Usage: node mongodb.mjs PAGE, where PAGE is a module with the page's code.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { MongoClient } from "mongodb";

const url = process.env.MONGODB_URL;
const observer = new MongoClient(url);
const admin = observer.db("admin");
await admin.command({ replSetInitiate: { _id: "test", members: [{ _id: 0, host: new URL(url).host }] } });
await until(async () => (await admin.command({ hello: 1 })).isWritablePrimary);

const { client, mongo, accounts, claim, update, mark, transaction } = await import(process.argv[2]);
await mongo.connect(); // the page has closed it
after(() => Promise.all([mongo.close(), observer.close(), client.close()]));

const entries = mongo.db().collection("entries");
const refused = /token refused/;
const newToken = (lock) => client.withLock(lock, async ({ token }) => token);
const balanceOf = async (_id) => (await accounts.findOne({ _id })).balance;

async function until(condition) {
  const deadline = Date.now() + 60_000;
  while (!(await condition())) {
    assert.ok(Date.now() < deadline, `timed out: ${condition}`);
    await setTimeout(20);
  }
}

async function admitted(operation) {
  try {
    await operation;
    return true;
  } catch (error) {
    assert.match(error.message, refused);
    return false;
  }
}

async function increment(id, token) {
  const { balance = 0 } = await claim(accounts, id, token);
  await update(accounts, id, token, { $set: { balance: balance + 1 } });
}

test("the examples wrote their documents", async () => {
  assert.equal(await balanceOf(1), 10);
  assert.equal(await entries.countDocuments(), 2);
});

test("claims follow the shared vectors", async () => {
  const { claims } = JSON.parse(readFileSync("../conformance/testdata/stamps.json", "utf8"));
  for (const vector of claims) {
    await claim(accounts, vector.name, vector.stored);
    assert.equal(await admitted(claim(accounts, vector.name, vector.offered)), vector.admitted, vector.name);
  }
});

test("an older holder cannot write after its successor has read", async () => {
  const older = await newToken("paused");
  await claim(accounts, "paused", older);
  await claim(accounts, "paused", await newToken("paused"));
  await assert.rejects(update(accounts, "paused", older, { $set: { balance: 1 } }), refused);
  assert.equal(await balanceOf("paused"), undefined);
});

test("overlapping holders lose no increment", async () => {
  let acknowledged = 0;
  for (let round = 0; round < 20; round++) {
    const tokens = [await newToken("counter"), await newToken("counter"), await newToken("counter")];
    const results = await Promise.all(tokens.map((token) => admitted(increment("counter", token))));
    assert.ok(results.at(-1), "the newest holder was refused");
    acknowledged += results.filter(Boolean).length;
  }
  assert.equal(await balanceOf("counter"), acknowledged);
});

test("concurrent first claims succeed", async () => {
  const token = await newToken("first");
  // The fail point holds both claims after they have found no document.
  const failPoint = "hangBeforeUpsertPerformsInsert";
  await admin.command({ configureFailPoint: failPoint, mode: "alwaysOn" });
  const claims = Promise.all([claim(accounts, "first", token), claim(accounts, "first", token)]);
  await until(async () => (await admin.command({ currentOp: 1, failpointMsg: failPoint })).inprog.length === 2);
  await admin.command({ configureFailPoint: failPoint, mode: "off" });
  const [one, other] = await claims;
  assert.deepEqual(one, other);
});

test("a transaction that paused after its check cannot commit after arming", async () => {
  const older = await newToken("ledger");
  const newer = await newToken("ledger");
  await mark.arm({ token: older });
  const events = new EventEmitter();
  const resumed = once(events, "resume");
  const late = admitted(transaction(older, async (session) => {
    await entries.insertOne({ _id: "late" }, { session });
    events.emit("paused", session.id);
    await resumed;
  }));
  const [sessionId] = await once(events, "paused");

  let armed = false;
  const arming = mark.arm({ token: newer }).then(() => { armed = true; });
  const blocked = { currentOp: 1, "command.findAndModify": "marks", writeConflicts: { $gt: 0 } };
  await until(async () => armed || (await admin.command(blocked)).inprog.length > 0);
  // The server would end the transaction after a minute.
  if (!armed) await admin.command({ killSessions: [sessionId] });
  await arming;
  events.emit("resume");

  assert.equal(await late, false);
  assert.equal(await entries.findOne({ _id: "late" }), null);
  await transaction(newer, (session) => entries.insertOne({ _id: "late" }, { session }));
});
