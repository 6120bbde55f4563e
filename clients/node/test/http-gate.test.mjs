import assert from "node:assert/strict";
import { generateKeyPairSync } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { clearInterval, setInterval } from "node:timers";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { HttpGate } from "holdfast-client";
import { startHttpGate } from "./support/http-gate.mjs";
import { temporaryDirectory, until, unusedAddress } from "./support/processes.mjs";
import { startProxy } from "./support/proxy.mjs";
import { Server } from "./support/server.mjs";

const keyFile = join(temporaryDirectory(), "sequencer.pem");
writeFileSync(keyFile, generateKeyPairSync("ed25519").privateKey.export({ type: "pkcs8", format: "pem" }), { mode: 0o600 });
const server = await Server.start("--sequencer-key", keyFile);
after(() => server.stop());

const post = { method: "POST" };
const echo = (request, response) => response.end(`${request.url} ${request.headers.authorization}`);

test("the quotes of an env file are removed from the URL and a token's text", async (t) => {
  const { url } = await startHttpGate(t, "quoted", echo);
  const gate = new HttpGate(`"${url}"`);
  await server.client(t).withLock("quoted", { arm: [gate] }, async ({ token }) => {
    assert.equal((await gate.fetch(`"${token}"`, "/", post)).status, 200);
  });
});

test("the gate passes the holder's requests and refuses its predecessor's", async (t) => {
  const lock = "grün & a+b";
  const { url } = await startHttpGate(t, lock, echo);
  const gate = new HttpGate(url, { headers: { authorization: "Bearer app" } });
  const client = server.client(t);
  const old = await client.withLock(lock, { arm: [gate] }, async (grant) => {
    assert.equal(await (await gate.fetch(grant, "/invoices/7?paid", post)).text(), "/invoices/7?paid Bearer app");
    await assert.rejects(gate.fetch(grant, `http://${server.address}/`), { code: "invalid", message: /not the gate's address/ });
    return grant;
  });
  await client.withLock(lock, { arm: [gate] }, async (grant) => assert.ok((await fetch(url, { ...post, headers: grant.headers })).ok));
  await assert.rejects(gate.fetch(old, "/", post), { code: "lock-lost" });
  await assert.rejects(gate.fetch(old.token, "/", post), { code: "refused", kind: "stale", lock });
  await assert.rejects(gate.arm(old.token), { kind: "stale" });
});

test("arming is retried until an older request has finished", async (t) => {
  let pending;
  const { url } = await startHttpGate(t, "drain", (_, response) => (pending = response), "--bound", "100ms");
  const verdicts = [];
  const record = (response) => (verdicts.push(response.headers.get("Fencing-Refused")), response);
  const gate = new HttpGate(url, { fetch: (...args) => fetch(...args).then(record) });
  const client = server.client(t);
  const { token } = await client.withLock("drain", { arm: [gate] }, (grant) => grant);
  const write = gate.fetch(token, "/", post);
  await until("the request to arrive", () => pending);

  const controller = new AbortController();
  const abandoned = assert.rejects(client.acquire("drain", { arm: [gate], signal: controller.signal }), { name: "AbortError" });
  await until("the gate to refuse", () => verdicts.includes("undrained"));
  controller.abort();
  await abandoned;

  verdicts.length = 0;
  const next = client.acquire("drain", { arm: [gate] });
  await until("the gate to refuse twice", () => verdicts.length >= 2);
  pending.end();
  assert.ok((await write).ok);
  await (await next).release();
});

test("a gate that requires signatures gets them", async (t) => {
  const { url } = await startHttpGate(t, "signed", echo, "--sequencer-keys", `http://${server.address}`, "--audience", "shop");
  const client = server.client(t);
  await assert.rejects(client.acquire("signed", { arm: [new HttpGate(url)] }), { kind: "untrusted" });
  const gate = new HttpGate(url, { audience: "shop" });
  const grant = await client.acquire("signed", { arm: [gate] });
  assert.ok((await gate.fetch(grant, "/", post)).ok);
  await server.revoke("signed", { now: true });
  await assert.rejects(grant.sign("shop"), { code: "lock-lost" });
});

test("a missing gate and a missing response are told apart", async (t) => {
  const { url, upstream } = await startHttpGate(t, "faults", (request, response) => (request.url === "/cut" ? response.destroy() : response.end()));
  const client = server.client(t);
  await assert.rejects(client.acquire("faults", { arm: [new HttpGate(upstream)] }), { code: "invalid", message: /no gate was armed/ });
  const absent = new HttpGate(`http://${await unusedAddress()}`);
  await assert.rejects(client.acquire("faults", { arm: [absent], waitMs: 0 }), { code: "unavailable", message: /ECONNREFUSED/ });
  await client.withLock("faults", { waitMs: 0 }, async (grant) => {
    await new HttpGate(url).arm(grant);
    await assert.rejects(absent.fetch(grant, "/", post), { code: "unavailable" });
    for (const base of [url, upstream]) await assert.rejects(new HttpGate(base).fetch(grant, "/cut", post), { code: "outcome-unknown" });
  });
});

// Both were reported as a missing gate.
test("arming sends the gate's headers, and reports a 401 or 403 at once", async (t) => {
  const { url } = await startHttpGate(t, "guarded", echo);
  const authenticate = ({ headers: { authorization } }, response) => authorization !== "Bearer app" && response.writeHead(authorization ? 403 : 401).end();
  const { address } = await startProxy(new URL(url).host, undefined, authenticate);
  const acquire = (headers) => server.client(t).acquire("guarded", { waitMs: 600_000, arm: [new HttpGate(`http://${address}`, { headers })] });
  await assert.rejects(acquire(), { code: "invalid", message: /^(?!.*no gate).*wants valid credentials \(HTTP 401.*headers/ });
  await assert.rejects(acquire({ Authorization: "Bearer hunter2" }), { code: "invalid", message: /^(?!.*(no gate|hunter2)).*denies access \(HTTP 403/ });
  await acquire({ Authorization: "Bearer app" });
});

test("an application's gate can fall back at once", async (t) => {
  let attempts = 0;
  const { upstream } = await startHttpGate(t, "fallback", (_, response) => response.writeHead(503).end(String(++attempts)));
  const wrapper = { arm: (grant) => assert.rejects(new HttpGate(upstream).arm(grant), { message: /503/ }) };
  await server.client(t).acquire("fallback", { arm: [wrapper] });
  assert.equal(attempts, 1);
  await assert.rejects(server.client(t).acquire("no fallback", { arm: [{ arm: (grant) => new HttpGate(upstream).arm(grant) }] }), { message: /503/ });
  assert.equal(attempts, 2);
});

// The release aborted the request's signal, and with it the unread body.
test("a response can be read after a release, but not after a loss", async (t) => {
  let pending;
  const { url } = await startHttpGate(t, "body", (_, response) => (pending = response).write("begun, "));
  const gate = new HttpGate(url);
  const client = server.client(t);
  const response = await client.withLock("body", { arm: [gate] }, (grant) => gate.fetch(grant, "/", post));
  pending.end("ended");
  assert.equal(await response.text(), "begun, ended");

  const grant = await client.acquire("body", { arm: [gate] });
  const unread = await gate.fetch(grant, "/", post);
  await server.revoke("body", { now: true });
  await assert.rejects(grant.sign(), { code: "lock-lost" });
  await assert.rejects(unread.text());
});

// AbortSignal.any held the caller's signal weakly.
test("a timeout signal fires after a garbage collection", async (t) => {
  const { url } = await startHttpGate(t, "timeout", (request, response) => request.url === "/head" && response.write("begun"));
  const gate = new HttpGate(url);
  const grant = await server.client(t).acquire("timeout", { arm: [gate] });
  setFlagsFromString("--expose-gc");
  const collector = setInterval(runInNewContext("gc"), 100);
  t.after(() => clearInterval(collector));
  const read = (path) => gate.fetch(grant, path, { ...post, signal: AbortSignal.timeout(700) }).then((response) => response.text());
  await Promise.all(["/silent", "/head"].map((path) => assert.rejects(read(path), { name: /^(Timeout|Abort)Error$/ })));
});
