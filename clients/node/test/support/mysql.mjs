import { join } from "node:path";
import { run, start, temporaryDirectory, unusedAddress } from "./processes.mjs";
import { repositoryDir } from "./project.mjs";
import { binary } from "./server.mjs";

/** Starts a real MySQL server, with an empty database. */
export async function startMySQL() {
  const [host, port] = (await unusedAddress()).split(":");
  const args = [temporaryDirectory({ inMemory: true }), port, `--bind-address=${host}`];
  const { stop } = await start(join(repositoryDir, "internal/testkit/mariatest/mysqld"), args, /ready for connections/);
  const url = `mysql://root@${host}:${port}/test`;
  return { url, stop, install: (...flags) => run(binary, ["gate", "sql", "install", "--dsn", url, ...flags]) };
}
