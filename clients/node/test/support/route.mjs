import { once } from "node:events";
import { connect, createServer } from "node:net";
import { exclusiveAddress } from "./processes.mjs";

/**
 * Starts one host's TCP route to a server. Until `restore`, it can `refuse` connections, `close` them as a proxy
 * without a backend does, or `drop` their data. Each fault also ends the open connections. `forget` only silences those.
 */
export async function startRoute(t, upstream) {
  const address = await exclusiveAddress();
  const sockets = new Set();
  const track = (socket) => {
    sockets.add(socket);
    return socket.on("error", () => {}).on("close", () => sockets.delete(socket));
  };
  const relay = (client) => {
    const [host, port] = upstream.split(":");
    const target = track(connect({ host, port, noDelay: true }));
    client.on("close", () => target.destroy()).pipe(target).on("close", () => client.destroy()).pipe(client);
  };
  let serve;
  const server = createServer({ noDelay: true }, (client) => serve(track(client)));
  const change = async (next) => {
    serve = next;
    for (const socket of sockets) socket.destroy();
    const [host, port] = address.split(":");
    if (next && !server.listening) await once(server.listen(port, host), "listening");
    if (!next && server.listening) await once(server.close(), "close");
  };
  await change(relay);
  t.after(() => change(undefined));
  return {
    address,
    refuse: () => change(undefined),
    close: () => change((client) => client.resume().end()),
    drop: () => change((client) => client.resume()),
    forget() {
      for (const socket of sockets) socket.unpipe().resume();
    },
    restore: () => change(relay),
  };
}
