// Ten callers, in TypeScript, Python and the command, share three permits. A line of input makes a caller acquire,
// and it prints "held TOKEN". Each line "write" then makes it write through the gate, and any other makes it release.
// It prints the result of each.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { after, test } from "node:test";
import { Cluster } from "../support/engine.mjs";
import { findProgram } from "../support/postgres.mjs";
import { packageDir, run, until } from "../support/processes.mjs";
import { repositoryDir } from "../support/project.mjs";
import { binary } from "../support/server.mjs";

const python = process.env.HOLDFAST_TEST_PYTHON ?? join(repositoryDir, "clients/python/.venv/bin/python");
const cluster = await Cluster.start();
after(() => cluster.stop());
const engine = await cluster.engine("pooled");
await engine.sql("CREATE TABLE ledger (id serial, token text)");
await run(binary, ["gate", "sql", "install", "--dsn", engine.direct, "--table", "ledger", "--lock", "partner", "--slots", "3"]);

const pythonCaller = `
import os, sys
import holdfast, holdfast.gates, psycopg

client = holdfast.Client(engine=os.environ["ENGINE"], ttl=int(os.environ["TTL_SECONDS"]))
connect = lambda: psycopg.connect(os.environ["DATABASE_URL"])
gate = holdfast.gates.PostgresGate(connect)

def report(success, work, *args):
    try:
        work(*args)
        print(success, flush=True)
    except holdfast.Refused as refusal:
        print(refusal.kind, flush=True)
    except holdfast.HoldfastError as error:
        print(type(error).__name__, flush=True)

def write(token):
    with connect() as connection, gate.fenced(connection, token):
        connection.execute("INSERT INTO ledger (token) VALUES (%s)", (token,))

def hold():
    with client.lock("partner", limit=3, arm=[gate]) as grant:
        print("held", grant.token, flush=True)
        while input() == "write":
            report("wrote", write, grant.token)

for _ in sys.stdin:
    report("released", hold)`;
const commandLoop = `while read _; do
  "$0" run partner --limit 3 --engine "$ENGINE" --ttl "$TTL_SECONDS"s --fence DATABASE_URL -- sh -c "$1" "$2" && echo released
done`;
const commandJob = `echo "held $HOLDFAST_TOKEN"
while read line && [ "$line" = write ]; do
  "$0" -Xq "$DATABASE_URL" -c "INSERT INTO ledger (token) VALUES ('$HOLDFAST_TOKEN')" && echo wrote || echo failed
done`;
const programs = {
  command: ["sh", "-c", commandLoop, binary, commandJob, findProgram("psql")],
  python: [python, "-c", pythonCaller],
  typescript: [process.execPath, join(packageDir, "test/engine/permit-caller.mjs")],
};

/** The callers that have reported a grant, and have not been told to release it, killed or paused. */
const working = new Set();
let peak = 0;

/** A process group. */
class Caller {
  #lines = [];

  constructor(t, language, address) {
    const [program, ...args] = programs[language];
    const env = {
      ...process.env,
      NODE_TEST_CONTEXT: undefined,
      PYTHONPATH: join(repositoryDir, "clients/python/src"),
      DATABASE_URL: engine.direct,
      ENGINE: address,
      TTL_SECONDS: "20",
    };
    this.language = language;
    this.child = spawn(program, args, { env, detached: true, stdio: ["pipe", "pipe", "inherit"] });
    createInterface({ input: this.child.stdout }).on("line", (line) => {
      this.#lines.push(line);
      if (line.startsWith("held ")) peak = Math.max(peak, working.add(this).size);
    });
    const kill = () => this.child.exitCode === null && this.child.signalCode === null && this.signal("SIGKILL");
    process.setMaxListeners(0).on("exit", kill);
    t.after(kill);
  }

  signal(name) {
    working.delete(this);
    process.kill(-this.child.pid, name);
  }

  acquire() {
    this.child.stdin.write("acquire\n");
  }

  /** Awaits its grant, and writes under it. */
  async begin() {
    const line = await this.#nextLine();
    assert.match(line, /^held \d+@\w+\.\w+\.x[012]\.partner$/);
    this.token = line.slice("held ".length);
    assert.equal(await this.write(), "wrote");
  }

  write() {
    this.child.stdin.write("write\n");
    return this.#nextLine();
  }

  release() {
    working.delete(this);
    this.child.stdin.write("release\n");
    return this.#nextLine();
  }

  async #nextLine() {
    await until(`an answer of a caller in ${this.language}`, () => this.#lines.length > 0);
    return this.#lines.shift();
  }
}

test("ten callers share three permits through a restart, a kill and a pause", async (t) => {
  const languages = Object.keys(programs);
  /** The holders, and then the waiters in order. */
  const queue = [];
  const enqueue = async (caller) => {
    caller.acquire();
    queue.push(caller);
    if (queue.length <= 3) await caller.begin();
    else await engine.untilWaiters("partner", queue.length - 3);
  };
  const handOver = async () => {
    const leaving = queue.shift();
    assert.equal(await leaving.release(), "released");
    await queue[2]?.begin();
    return leaving;
  };
  for (let i = 0; i < 10; i++) await enqueue(new Caller(t, languages[i % 3], i % 2 ? engine.url() : engine.direct));
  for (let i = 0; i < 10; i++) await enqueue(await handOver());

  // The holders keep their permits, and the waiters their places.
  await cluster.server.stop();
  await cluster.server.start();
  for (const holder of queue.slice(0, 3)) assert.equal(await holder.write(), "wrote", holder.language);
  for (let i = 0; i < 3; i++) await enqueue(await handOver());

  const [killed, ...paused] = queue.splice(0, 3);
  assert.deepEqual([killed, ...paused].map(({ language }) => language), languages);
  killed.signal("SIGKILL");
  for (const holder of paused) holder.signal("SIGSTOP");
  for (const successor of queue.slice(0, 3)) await successor.begin();
  for (const holder of paused) {
    holder.signal("SIGCONT");
    assert.equal(await holder.write(), "stale", holder.language);
    assert.match(await holder.release(), /^LockLost/, holder.language);
    await enqueue(holder);
  }
  while (queue.length > 0) await handOver();

  assert.equal(peak, 3);
  const newest = new Map();
  for (const token of await engine.sql("SELECT token FROM ledger ORDER BY id")) {
    const [number, slot] = [BigInt(token.split("@")[0]), token.split(".")[2]];
    assert.ok(number >= (newest.get(slot) ?? 0n), `${token} wrote late`);
    newest.set(slot, number);
  }
  assert.deepEqual([...newest.keys()], ["x0", "x1", "x2"]);
});
