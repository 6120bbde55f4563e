import assert from "node:assert/strict";
import { once } from "node:events";
import { copyFileSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "holdfast-client";
import { createCertificate } from "./support/certificates.mjs";
import { blockUntil, run, runScript, temporaryDirectory, until } from "./support/processes.mjs";
import { Server } from "./support/server.mjs";
import { importSource } from "./support/shared-cases.mjs";

const dir = temporaryDirectory();
function write(name, content) {
  writeFileSync(join(dir, name), content, { mode: 0o600 });
  return join(dir, name);
}

const [authority, otherAuthority] = await Promise.all([createCertificate("ca"), createCertificate("other ca")]);
const [serverFiles, clientFiles, strangerFiles] = await Promise.all([
  createCertificate("server", authority),
  createCertificate("client", authority),
  createCertificate("stranger", otherAuthority),
]);
const tls = { caFile: authority.certFile, ...clientFiles };
const secure = await Server.start("--cert", serverFiles.certFile, "--key", serverFiles.keyFile, "--ca", authority.certFile);
const guarded = await Server.start();
after(() => Promise.all([secure.stop(), guarded.stop()]));

const [adminToken, oldToken, newToken] = ["a1", "b2", "c3"].map((digits) => `${digits}0123456789abcdef`.repeat(3));
const adminFile = write("admin.token", adminToken);
function allowToken(token) {
  const policy = `
    renewal-grace: 0s
    roles: {admin: [{allow: [operate], locks: ["*"]}], app: [{allow: [lock], locks: [app]}]}
    identities: {admin: {roles: [admin], tokens: [${adminToken}]}, app: {roles: [app], tokens: [${token}]}}`;
  guarded.cli("auth", "apply", write("policy.yaml", policy), "--auth-token-file", adminFile);
}
allowToken(oldToken);

const lockOnce = (client) => client.withLock("app/a", (grant) => grant.check());
const utf16 = (text) => Buffer.from(`\ufeff${text}`, "utf16le");

test("token files may have any encoding, line ending, name or comment", async (t) => {
  const text = `# the app\r\n\r\napp: ${oldToken} \r\n`;
  for (const content of [oldToken, `${oldToken}\n`, `\ufeff${text}`, utf16(text), utf16(text).swap16()]) {
    await lockOnce(guarded.client(t, { authTokenFile: write("spelling.token", content) }));
  }
  assert.throws(() => new Client({ authTokenFile: write("two.token", "a\nb\n") }), { message: /two.token: .*several tokens/ });
  assert.throws(() => new Client({ authTokenFile: write("none.token", "\n") }), { message: /no token/ });
});

// docker --env-file keeps quotes, and a token with them never matched.
test("the quotes around a token are removed", async () => {
  const { resolveNetworkSettings } = await importSource("config/settings.ts");
  const tokenOf = (options) => resolveNetworkSettings(options).credentials.credentials.token;
  for (const content of [`"${oldToken}"\n`, `'app:${oldToken}'`, `app: "${oldToken}"`, `"app":"${oldToken}"`]) {
    assert.equal(tokenOf({ authTokenFile: write("quoted.token", content) }), oldToken);
  }
  assert.equal(tokenOf({ authToken: `"${oldToken}"` }), oldToken);
  assert.equal(tokenOf({ authToken: 'a"b"' }), 'a"b"');
});

test("a token may come from a pipe, which is read only once", async () => {
  const script = `
    const client = new (require("holdfast-client").Client)({ servers: "${guarded.address}", authTokenFile: process.argv[1] });
    client.withLock("app/a", (grant) => grant.waitLost(1200)).then(console.log)`;
  assert.equal(await run("bash", ["-c", '"$0" -e "$1" <(echo "$2") 2>&1', process.execPath, script, oldToken]), "false\n");
});

test("a wrong token or a missing right is denied", async (t) => {
  await assert.rejects(lockOnce(guarded.client(t)), { code: "denied" });
  await assert.rejects(lockOnce(guarded.client(t, { authToken: newToken })), { code: "denied" });
  await assert.rejects(guarded.client(t, { authToken: oldToken }).acquire("other"), { code: "denied", lock: "other" });
});

test("a held lock survives the rotation of its token", async (t) => {
  const client = guarded.client(t, { authTokenFile: write("app.token", oldToken), ttlMs: 12_000 });
  const grant = await client.acquire("app/held");

  const warned = once(process, "warning");
  write("app.token", ""); // As in the middle of a replacement.
  await sleep(1100);
  await lockOnce(client);
  assert.match((await warned)[0].message, /previous credentials stay in use/);

  write("app.token", newToken); // The server does not know it yet.
  await sleep(1100);
  await lockOnce(client);

  // The worker follows the file by itself. The second renewal from now was certainly sent after the change.
  allowToken(newToken);
  let [renewals, last] = [0, grant.remainingMs()];
  blockUntil("two renewals", () => {
    grant.check();
    const remainingMs = grant.remainingMs();
    renewals += remainingMs > last ? 1 : 0;
    last = remainingMs;
    return renewals === 2;
  });
  await grant.release();
  await lockOnce(client);
});

test("mutual TLS follows the CLI's variables, with files in any encoding", async () => {
  const pem = (path) => readFileSync(path, "utf8");
  write("ca.pem", Buffer.concat([utf16(pem(otherAuthority.certFile)), utf16(pem(authority.certFile).replaceAll("\n", ""))]));
  write("cert.pem", `\ufeff${pem(clientFiles.certFile).replaceAll("\n", "\r\n  ")}`);
  const env = {
    HOME: dir,
    HOLDFAST_SERVER: secure.address,
    HOLDFAST_CA: '"~/ca.pem"\r',
    HOLDFAST_CERT: "${HOME}/cert.pem",
    HOLDFAST_KEY: clientFiles.keyFile,
    HOLDFAST_AUTH_TOKEN_FILE: "",
  };
  const script = `await new Client().withLock("tls", (grant) => console.log(grant.lock));`;
  assert.equal(await runScript(script, env), "tls\n");
  assert.equal(await runScript(script, { ...env, HOLDFAST_CA: "system", SSL_CERT_FILE: authority.certFile }), "tls\n");
});

test("a file in two encodings, or in UTF-16 without a mark, is refused", () => {
  const pem = readFileSync(authority.certFile, "utf8");
  const refusal = { code: "invalid", message: /save it as UTF-8/ };
  const [plain, little, big] = [Buffer.from(pem), utf16(pem), utf16(pem).swap16()];
  for (const parts of [[little, plain], [plain, little], [little, big], [little.subarray(2)]]) {
    assert.throws(() => new Client({ tls: { caFile: write("mixed.pem", Buffer.concat(parts)) } }), refusal);
  }
  assert.throws(() => new Client({ authTokenFile: write("unmarked.token", utf16(oldToken).subarray(2)) }), refusal);
});

test("the worker renews over TLS, with certificates given as text", async (t) => {
  const [ca, cert, key] = [authority.certFile, clientFiles.certFile, clientFiles.keyFile].map((path) => readFileSync(path));
  const client = secure.client(t, { tls: { ca, cert, key }, ttlMs: 12_000 });
  await client.withLock("text", async (grant) => {
    const waiter = secure.client(t, { tls }).acquire("text");
    waiter.catch(() => {}); // It ends with its client.
    await until("a keepalive to report the waiter", () => grant.contended);
  });
});

test("wrong TLS settings are explained", async (t) => {
  for (const [options, expected] of [
    [undefined, { code: "unavailable", message: /uses TLS: set tls or HOLDFAST_CA|ECONNRESET/ }],
    [{ ...tls, caFile: otherAuthority.certFile }, { code: "unavailable", message: /certificate of .* is not trusted/ }],
    [{ caFile: tls.caFile }, { code: "denied", message: /client certificate/ }],
    [{ ...tls, ...strangerFiles }, { code: "denied", message: /client certificate/ }],
  ]) {
    await assert.rejects(lockOnce(secure.client(t, { tls: options })), expected);
  }
  assert.throws(() => new Client({ tls: { ...tls, keyFile: strangerFiles.keyFile } }), { message: /does not belong/ });
  const truncated = write("truncated.pem", readFileSync(tls.caFile, "utf8").repeat(2).slice(0, -40));
  assert.throws(() => new Client({ tls: { caFile: truncated } }), { message: /damaged/ });
});

test("a replaced certificate is used at once after a rejection", async (t) => {
  const files = { certFile: join(dir, "rotated.pem"), keyFile: join(dir, "rotated.key") };
  const install = (source) => Object.keys(files).forEach((part) => copyFileSync(source[part], files[part]));
  install(strangerFiles);
  const client = secure.client(t, { tls: { ...tls, ...files } });
  await assert.rejects(lockOnce(client), { code: "denied" });
  install(clientFiles);
  await lockOnce(client);
});
