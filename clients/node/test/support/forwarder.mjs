import { connect, createServer } from "node:net";
import { setTimeout } from "node:timers";
import { listen } from "./processes.mjs";

const tlsRequest = 80877103;

/**
 * Starts a relay to PostgreSQL, which declines TLS. It counts `logins`, keeps the `open` sockets, and
 * records each of the clients' `messages` after the startup. `delayMs` holds the answers back, and `isSilent` drops them.
 */
export async function startForwarder(upstream) {
  const forwarder = { upstream, logins: 0, open: new Set(), messages: [], delayMs: 0, isSilent: false };
  const server = createServer({ noDelay: true }, (client) => {
    const [host, port] = forwarder.upstream.split(":");
    const database = connect({ host, port, noDelay: true });
    forwarder.open.add(client);
    for (const [socket, other] of [[client, database], [database, client]]) {
      socket.unref().on("error", () => {}).on("close", () => other.end());
    }
    client.on("close", () => forwarder.open.delete(client));
    database.on("data", (data) => {
      if (forwarder.delayMs > 0) setTimeout(() => client.write(data), forwarder.delayMs);
      else if (!forwarder.isSilent) client.write(data);
    });
    relayMessages(forwarder, client, database);
  });
  forwarder.address = await listen(server.unref());
  forwarder.queries = (pattern) => forwarder.messages.filter((message) => message.startsWith("Q") && pattern.test(message));
  return forwarder;
}

function relayMessages(forwarder, client, database) {
  let unread = Buffer.alloc(0);
  let typeBytes = 0; // The messages up to the startup have no type.
  client.on("data", (data) => {
    unread = Buffer.concat([unread, data]);
    while (unread.length >= typeBytes + 4 && unread.length >= typeBytes + unread.readInt32BE(typeBytes)) {
      const message = unread.subarray(0, typeBytes + unread.readInt32BE(typeBytes));
      unread = unread.subarray(message.length);
      if (typeBytes === 0 && message.readInt32BE(4) === tlsRequest) {
        client.write("N");
        continue;
      }
      if (typeBytes === 0) forwarder.logins++;
      else forwarder.messages.push(message.toString("utf8", 0, 1) + message.toString("utf8", 5));
      typeBytes = 1;
      database.write(message);
    }
  });
}
