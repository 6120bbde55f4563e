import { chownSync, existsSync, readFileSync, readdirSync } from "node:fs";
import { delimiter, join } from "node:path";
import pg from "pg";
import { packageDir, run, start, temporaryDirectory, unusedAddress } from "./processes.mjs";
import { binary } from "./server.mjs";

function findProgram(name) {
  const debian = "/usr/lib/postgresql";
  const versions = existsSync(debian) ? readdirSync(debian).map((version) => join(debian, version, "bin")) : [];
  const path = [...process.env.PATH.split(delimiter), ...versions.reverse()].map((dir) => join(dir, name)).find(existsSync);
  if (!path) throw new Error(`${name} not found (Debian: apt-get install postgresql)`);
  return path;
}

/** Starts a real PostgreSQL server on a Unix socket, and on TCP for the libraries whose URLs cannot name one. */
export async function startPostgres() {
  const dir = temporaryDirectory({ inMemory: true });
  const options = { cwd: dir };
  if (process.getuid() === 0) {
    // PostgreSQL refuses to run as root.
    options.uid = Number(await run("id", ["-u", "postgres"]));
    options.gid = Number(await run("id", ["-g", "postgres"]));
    chownSync(dir, options.uid, options.gid);
  }
  await run(findProgram("initdb"), ["--no-sync", "-A", "trust", "-U", "postgres", "--locale=C", "-E", "UTF8", "-D", "data"], options);
  const serve = async (data) => {
    const [host, port] = (await unusedAddress()).split(":");
    const args = ["-D", data, "-k", dir, "-h", host, "-p", port, "-c", "fsync=off", "-c", "shared_buffers=16MB"];
    const { stop } = await start(findProgram("postgres"), args, /ready to accept (read.only )?connections/, { ...options, stopSignal: "SIGQUIT" });
    return { port, stop, tcpUrl: `postgres://postgres@${host}:${port}/postgres` };
  };
  const server = await serve("data");
  const url = `postgres://postgres@localhost:${server.port}/postgres?host=${dir}`;
  // The pool has no error listener, so an error event that a gate leaves unhandled fails the test.
  const pool = new pg.Pool({ connectionString: url });
  return {
    url,
    tcpUrl: server.tcpUrl,
    pool,
    install: (...flags) => run(binary, ["gate", "sql", "install", "--dsn", url, ...flags]),
    /** Installs a release's gate in a schema, and guards a new table with the lock of the same name. */
    async installRelease(release, name) {
      const script = readFileSync(join(packageDir, "../../internal/compat/testdata", release, "installer.sql"), "utf8");
      await pool.query("CREATE TABLE guarded (id int)");
      await pool.query(script.replaceAll('"holdfast"', `"${name}"`).replaceAll("placeholder-lock", name));
    },
    async startReplica() {
      await run(findProgram("pg_basebackup"), ["--dbname", url, "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-D", "replica"], options);
      return serve("replica");
    },
    async stop() {
      pool.on("error", () => {});
      await pool.end();
      await server.stop();
    },
  };
}
