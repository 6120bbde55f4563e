import { createServer } from "node:http";
import { join } from "node:path";
import { listen, start, temporaryDirectory } from "./processes.mjs";
import { binary } from "./server.mjs";

/** Starts a real `holdfast gate http` in front of `handler`, and returns the URLs of both. A `restart` needs the flag `--listen`. */
export async function startHttpGate(t, lock, handler, ...flags) {
  const api = createServer(handler);
  const upstream = `http://${await listen(api)}`;
  const marks = join(temporaryDirectory({ inMemory: true }), "marks");
  const args = ["gate", "http", "--listen", "127.0.0.1:0", "--lock", lock, "--marks", marks];
  args.push("--upstream", upstream, "--upstream-max-request", "10m", ...flags);
  const launch = () => start(binary, args, / on (127\.[\d.]+:\d+), marks/);
  let proxy = await launch();
  t.after(async () => {
    await proxy.stop();
    api.close().closeAllConnections();
  });
  return { url: `http://${proxy.match[1]}`, upstream, kill: () => proxy.stop(), restart: async () => void (proxy = await launch()) };
}
