import { createServer, request } from "node:http";
import { listen } from "./processes.mjs";

/**
 * Starts a plain HTTP reverse proxy, which does not pass upgrades on. `onUpgrade` replaces what it does with them.
 * `intercept` returns true if it has answered a request itself. The result has the address, and the paths that were requested.
 */
export async function startProxy(upstream, onUpgrade, intercept) {
  const paths = [];
  const proxy = createServer((incoming, outgoing) => {
    paths.push(incoming.url);
    if (intercept?.(incoming, outgoing)) return;
    const headers = { ...incoming.headers, connection: "keep-alive" };
    delete headers.upgrade;
    const forwarded = request(`http://${upstream}${incoming.url}`, { method: incoming.method, headers }, (response) => {
      response.pipe(outgoing.writeHead(response.statusCode, response.headers));
    });
    forwarded.on("error", () => outgoing.destroy());
    outgoing.on("close", () => outgoing.writableFinished || forwarded.destroy());
    incoming.pipe(forwarded);
  });
  if (onUpgrade) proxy.on("upgrade", (_, socket) => onUpgrade(socket.on("error", () => {}).unref()));
  // It must outlive the clients, which end their sessions through it.
  proxy.unref().on("connection", (socket) => socket.unref());
  return { address: await listen(proxy), paths };
}
