import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { promisify } from "node:util";
import { Client, InvalidError } from "holdfast-client";

const engine = "postgres://ann:secret@db/shop";

/** Runs a program in an empty network namespace, where the default port belongs to nobody else. */
function runIsolated(program, variables) {
  const node = [process.execPath, "--input-type=module", "--eval", `import { Client } from "holdfast-client"; ${program}`];
  return promisify(execFile)("unshare", ["--map-root-user", "--net", ...node], { env: { PATH: process.env.PATH, ...variables } });
}

test("with HOLDFAST_ENGINE set, each call refuses the default server", async () => {
  const program = `
    const client = new Client();
    const calls = [client.acquire("a"), client.acquire("b", { waitMs: 0 }), new Client().acquire("c", { waitMs: 300 }), client.inspect("d")];
    for (const { reason } of await Promise.allSettled(calls)) console.log(String(reason));`;
  const { stdout, stderr } = await runIsolated(program, { HOLDFAST_ENGINE: engine });
  assert.match(stdout, /^(InvalidError: .*HOLDFAST_ENGINE.*127\.0\.0\.1:7433.*HOLDFAST_SERVER\n){4}$/);
  assert.equal(stderr, "");
  assert.doesNotMatch(stdout, /secret/);
});

test("a chosen server or a blank HOLDFAST_ENGINE is not refused", async () => {
  const cases = [
    ["new Client()", { HOLDFAST_ENGINE: " " }],
    ["new Client()", { HOLDFAST_ENGINE: engine, HOLDFAST_SERVER: "127.0.0.1:7433" }],
    ["new Client({ servers: '127.0.0.1:7433' })", { HOLDFAST_ENGINE: engine }],
  ];
  const codeOf = async ([client, variables]) => (await runIsolated(`await ${client}.inspect("a").catch(({ code }) => console.log(code))`, variables)).stdout;
  assert.deepEqual(await Promise.all(cases.map(codeOf)), cases.map(() => "unavailable\n"));
});

test("a database's address is refused without its password", () => {
  for (const servers of [
    "postgres://ann:secret@db/shop",
    "postgresql+psycopg://ann:secret,secret@db/shop",
    "jdbc:postgresql://db/shop?password=secret",
    "host=db password=secret",
    "redis://:secret;secret@db:1",
  ]) {
    assert.throws(() => new Client({ servers }), InvalidError);
    assert.throws(() => new Client({ servers }), { message: /^(?!.*secret).*(database|credentials)/ });
  }
});
