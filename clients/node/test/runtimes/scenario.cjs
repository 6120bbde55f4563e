// What each runtime and test framework must be able to do.
const assert = require("node:assert/strict");
const { execFile } = require("node:child_process");

const options = JSON.parse(process.env.CLIENT_OPTIONS);

/** Waits in real time, whatever has replaced the timers. */
function pause(seconds) {
  return new Promise((resolve, reject) => execFile("sleep", [String(seconds)], (error) => (error ? reject(error) : resolve())));
}

/** Holds a lock for longer than its TTL while another client waits. `meanwhile` runs in the callback. */
async function holdAndRelease({ Client }, lock, meanwhile = () => {}) {
  const ttlMs = 10_000;
  const [client, other] = [new Client({ ...options, ttlMs }), new Client({ ...options, ttlMs: 120_000 })];
  // In an older process, the clocks of the threads differ by more.
  await pause(2);
  let next;
  await client.withLock(lock, async (grant) => {
    next = other.withLock(lock, (held) => held.tokenNumber > grant.tokenNumber);
    await meanwhile();
    await assert.rejects(other.acquire(lock, { waitMs: 100 }), { code: /busy|unavailable/ });
    await pause((ttlMs * 1.2) / 1000);
    await meanwhile();
    assert.ok(grant.remainingMs() > 0 && grant.remainingMs() <= ttlMs * 0.9);
    assert.ok(grant.contended);
    assert.equal((await other.inspect(lock)).holders[0].token, grant.token);
  });
  assert.ok(await next);
  await Promise.all([client.close(), other.close()]);
}

/** Loses a lock of the test double, and has a wait run out when `advance` moves the fake timers. */
async function useDouble({ TestService }, advance) {
  const service = new TestService();
  const client = service.client();
  const work = async (grant) => {
    const wait = assert.rejects(client.acquire("double", { waitMs: 3_600_000 }), { code: "busy" });
    await advance();
    await wait;
    const lost = new Promise((resolve) => grant.onLost(resolve));
    service.lose("double");
    await lost;
  };
  await assert.rejects(client.withLock("double", work), { reason: "revoked" });
  await client.close();
}

module.exports = { holdAndRelease, options, useDouble };
