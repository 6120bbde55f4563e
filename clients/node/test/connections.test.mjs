import assert from "node:assert/strict";
import { createServer as createHttpServer } from "node:http";
import { createServer } from "node:net";
import { json } from "node:stream/consumers";
import { after, describe, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "holdfast-client";
import { listen, until, unusedAddress } from "./support/processes.mjs";
import { Server } from "./support/server.mjs";

const server = await Server.start();
after(() => server.stop());

test("HOLDFAST_SERVER accepts the CLI's spellings", async (t) => {
  t.after(() => delete process.env.HOLDFAST_SERVER);
  const [live, dead] = [server.address, await unusedAddress()];
  for (const value of [`\ufeff"${live}"\r\n`, `HTTP://${live}/`, `${dead}; grpc://${live},`, `["${dead}", '${live}']`]) {
    process.env.HOLDFAST_SERVER = value;
    const client = new Client();
    await client.withLock("spelling", (grant) => grant.check());
    await client.close();
  }
  process.env.HOLDFAST_SERVER = "http://localhost";
  assert.throws(() => new Client(), { message: /^HOLDFAST_SERVER: .*no port/ });
  assert.doesNotThrow(() => new Client({ servers: "[::1]:7433", authToken: "secret" }));
});

describe("failures", { concurrency: true }, () => {
  test("an address that refuses connections is named", async () => {
    const servers = await unusedAddress();
    const client = new Client({ servers });
    const failure = { code: "unavailable", message: new RegExp(`${servers}.*ECONNREFUSED`) };
    await Promise.all([{}, { waitMs: 7000 }].map((options) => assert.rejects(client.acquire("a", options), failure)));
  });

  test("a silent first address leaves time for the next, however long the TTL is", async (t) => {
    const silent = createServer((socket) => socket.resume().on("error", () => {}));
    t.after(() => silent.close());
    const options = { servers: [await listen(silent), server.address], ttlMs: 3_600_000 };
    // On a busy machine the server may miss its share of the time. Each new client starts at the silent address again.
    await until("a grant", () => server.client(t, options).withLock("silent", () => true).catch(() => false));
  });

  for (const status of [200, 404]) {
    test(`another program that answers ${status} is reported without retries`, async (t) => {
      let requests = 0;
      const other = createHttpServer((_, response) => response.writeHead(status, { connection: "close" }).end(`{"n":${++requests}}`));
      t.after(() => other.close());
      const client = new Client({ servers: await listen(other) });
      await assert.rejects(client.acquire("a", { waitMs: 600_000 }), { code: "unavailable", message: /check that it is a Holdfast client port/ });
      assert.ok(requests < 4); // More than one only if a stall made it time out.
    });
  }

  // The time spent on earlier outages once counted against a wait for as long as it lasted.
  test("a long wait survives outages that add up to more than a TTL", async (t) => {
    let attempts = 0;
    const proxy = createHttpServer(async (request, response) => {
      const method = request.url.split("/").at(-1);
      if (method === "Acquire" && ++attempts <= 36) {
        if (attempts % 9 === 0) await sleep(1100);
        return response.writeHead(504).end();
      }
      const answer = await json(request).then((body) => server.call(method, body)).catch(() => undefined);
      return response.writeHead(answer ? 200 : 502).end(JSON.stringify(answer));
    });
    const client = server.client(t, { servers: await listen(proxy), ttlMs: 8000 });
    t.after(() => proxy.close());
    await client.withLock("outages", (grant) => grant.check());
    assert.ok(attempts > 36);
  });

  test("TLS to a server without it is explained", async () => {
    await assert.rejects(new Client({ servers: `https://${server.address}` }).acquire("a"), { message: /does not use TLS/ });
  });

  test("when the service goes away, the holder loses its lock and the waiter fails", async (t) => {
    // Another test's server must not take over the address.
    const doomed = await Server.start("--listen", await unusedAddress());
    t.after(() => doomed.stop());
    const client = new Client({ servers: doomed.address, ttlMs: 6000 });
    const grant = await client.acquire("a");
    const waiter = assert.rejects(client.acquire("a"), { code: "unavailable" });
    await doomed.untilWaiters("a", 1);
    await doomed.stop();
    await grant.waitLost();
    await assert.rejects(grant.release(), { reason: "unreachable", message: new RegExp(doomed.address) });
    await waiter;
  });
});
