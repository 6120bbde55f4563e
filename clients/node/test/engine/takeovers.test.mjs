// TypeScript, Python and the command, of this tree and of releases, take locks from each other's paused holders. For each line
// of input, a contender takes its lock, arms the gate, and writes until a write fails. It then prints a line.
// HOLDFAST_TEST_TAKEOVERS sets the length of the test.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { join } from "node:path";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { Cluster } from "../support/engine.mjs";
import { findProgram } from "../support/postgres.mjs";
import { inFullTier, packageDir, until } from "../support/processes.mjs";
import { repositoryDir } from "../support/project.mjs";
import { releasedBinary, releasedTree } from "../support/releases.mjs";
import { binary } from "../support/server.mjs";

const takeovers = Number(process.env.HOLDFAST_TEST_TAKEOVERS ?? (inFullTier ? 500 : 10));
const lockCount = takeovers > 50 ? 8 : 2;
const python = process.env.HOLDFAST_TEST_PYTHON ?? join(repositoryDir, "clients/python/.venv/bin/python");

const cluster = await Cluster.start("track_commit_timestamp=on");
after(() => cluster.stop());
const engine = await cluster.engine("pooled");
const pool = new pg.Pool({ connectionString: engine.direct }).on("error", () => {});
await engine.sql("CREATE TABLE ledger (lock text, number bigint, writer text); CREATE INDEX ON ledger (lock, number)");

const pythonContender = `
import contextlib, os, sys, time
import holdfast, holdfast.gates, psycopg

lock, writer = os.environ["LOCK"], os.environ["WRITER"]
client = holdfast.Client(engine=os.environ["ENGINE"], ttl=2)
connect = lambda: psycopg.connect(os.environ["DATABASE_URL"])
gate = holdfast.gates.PostgresGate(connect)
for _ in sys.stdin:
    with contextlib.suppress(holdfast.HoldfastError, psycopg.Error):
        with client.lock(lock, arm=[gate]) as grant, connect() as connection:
            while True:
                with gate.fenced(connection, grant.token):
                    connection.execute("INSERT INTO ledger VALUES (%s, %s, %s)", (lock, grant.token_number, writer))
                time.sleep(0.05)
    print(flush=True)`;
const commandLoop = `while read _; do "$0" run "$LOCK" --engine "$ENGINE" --ttl 2s --fence DATABASE_URL -- sh -c "$1" "$2" >&2 </dev/null; echo; done`;
const commandJob = `printf '%s \\\\watch 0.05\\n' "INSERT INTO ledger VALUES ('$LOCK', \${HOLDFAST_TOKEN%%@*}, '$WRITER')" | "$0" -Xq -v ON_ERROR_STOP=1 "$DATABASE_URL"`;
const node = [process.execPath, join(packageDir, "test/engine/contender.mjs")];
const commandWriter = (program) => ({ command: ["sh", "-c", commandLoop, program, commandJob, findProgram("psql")] });
const writers = {
  typescript: { command: node },
  python: { command: [python, "-c", pythonContender], env: { PYTHONPATH: join(repositoryDir, "clients/python/src") } },
  "pooled typescript": { command: node, env: { ENGINE: engine.url() } },
  command: commandWriter(binary),
  "released command": commandWriter(await releasedBinary()),
  "released python": { command: [python, "-c", pythonContender], env: { PYTHONPATH: join(await releasedTree(), "clients/python/src") } },
};

/** A process group that writes under one lock. */
class Contender {
  isActive = false;

  constructor(t, lock, writer) {
    const { command: [program, ...args], env } = writers[writer];
    const variables = { ...process.env, NODE_TEST_CONTEXT: undefined, LOCK: lock, WRITER: writer, DATABASE_URL: engine.direct, ENGINE: engine.direct, ...env };
    Object.assign(this, { lock, writer, child: spawn(program, args, { env: variables, detached: true, stdio: ["pipe", "pipe", "ignore"] }) });
    this.child.stdout.on("data", () => (this.isActive = false));
    const kill = () => this.child.exitCode === null && this.child.signalCode === null && this.signal("SIGKILL");
    process.setMaxListeners(0).on("exit", kill);
    t.after(kill);
  }

  signal(name) {
    process.kill(-this.child.pid, name);
  }

  takeLock() {
    return until(`${this.writer} to get ${this.lock}`, async () => {
      assert.equal(this.child.exitCode, null, `${this.writer} has exited`);
      const newest = await pool.query("SELECT writer FROM ledger WHERE lock = $1 ORDER BY number DESC LIMIT 1", [this.lock]).catch(() => {});
      if (!newest || newest.rows[0]?.writer === this.writer) return newest;
      // A fault may have ended its attempt.
      if (!this.isActive) this.child.stdin.write("\n");
      this.isActive = true;
      return sleep(100);
    });
  }
}

async function takeOver(contenders, count) {
  let [holder] = contenders;
  await holder.takeLock();
  for (let turn = 1; turn <= count; turn++) {
    // The step changes after each round, so that every contender follows every other.
    const step = 1 + (Math.floor((turn - 1) / contenders.length) % (contenders.length - 1));
    const successor = contenders[(contenders.indexOf(holder) + step) % contenders.length];
    holder.signal("SIGSTOP");
    await successor.takeLock();
    holder.signal("SIGCONT");
    await until(`${holder.writer} to stop writing`, () => !holder.isActive);
    holder = successor;
  }
}

async function injectFaults(isDone) {
  const kill = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE random() < 0.1 AND datname = current_database() AND pid <> pg_backend_pid()";
  const counts = { killedConnections: 0, restarts: 0 };
  for (let second = 0; !isDone(); second++) {
    await sleep(1000);
    counts.killedConnections += (await engine.sql(kill)).length;
    if (second % 20 !== 4) continue;
    await cluster.server.stop();
    await cluster.server.start();
    counts.restarts++;
  }
  return counts;
}

test(`in ${takeovers} takeovers, tokens rise and no write is late`, async (t) => {
  t.after(() => pool.end());
  const locks = Array.from({ length: lockCount }, (_, i) => `lock${i}`);
  let isDone = false;
  const contendersFor = (lock) => Object.keys(writers).map((writer) => new Contender(t, lock, writer));
  const work = Promise.all(locks.map((lock) => takeOver(contendersFor(lock), Math.ceil(takeovers / lockCount))));
  const [faults] = await Promise.all([injectFaults(() => isDone), work.finally(() => (isDone = true))]);

  const successions = Object.fromEntries(Object.keys(writers).map((writer) => [writer, 0]));
  for (const lock of locks) {
    const writes = await engine.sql("SELECT ARRAY[number::text, writer] FROM ledger WHERE lock = $1 ORDER BY pg_xact_commit_timestamp(xmin)", lock);
    for (const [index, [number, writer]] of writes.slice(1).entries()) {
      const [earlier, earlierWriter] = writes[index];
      assert.ok(BigInt(number) > BigInt(earlier) || (number === earlier && writer === earlierWriter), `${writer} wrote late under ${lock}`);
      assert.ok(BigInt(number) > 2n ** 53n);
      if (writer !== earlierWriter) successions[writer]++;
    }
  }
  t.diagnostic(JSON.stringify({ ...faults, successions }));
  assert.ok(Object.values(successions).reduce((sum, count) => sum + count) >= takeovers);
  assert.ok(faults.killedConnections > 0 && faults.restarts > 0);
});
