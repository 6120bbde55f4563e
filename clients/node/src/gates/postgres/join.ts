import { HoldfastError, InvalidError, UnavailableError } from "../../errors.js";
import { checkKeys, invalid } from "../../validate.js";
import { type Fenced, tokenOf } from "../gate.js";
import { asRefusal, driverMessage, isDisconnect, sqlState } from "./driver-errors.js";
import { installAdvice } from "./install.js";
import { observeClient } from "./pool.js";
import type { BoundStatement, Statements } from "./statements.js";

/** One connection of `pg`: a `pg.Client`, or a client from a pool. */
export interface JoinableConnection {
  query(sql: string): PromiseLike<unknown>;
  on(event: "error" | "notice", listener: (event: unknown) => void): unknown;
}

/** The options of a gate's `join`. */
export interface JoinOptions {
  /** Accepts a proxy that hides the server's process ID. It must keep one server connection for each client, and close both together. */
  trustProxy?: boolean | undefined;
}

/** What the types of `pg` do not declare for every client. */
interface Client extends JoinableConnection {
  /** The process ID that the server, or a pooler, sent at login. */
  readonly processID: number;
  query(sql: string, values?: unknown[]): PromiseLike<unknown>;
  end(): Promise<void>;
}

export async function join(statements: Statements, connection: JoinableConnection, fenced: Fenced, options: JoinOptions): Promise<void> {
  checkKeys("options", options, ["trustProxy"]);
  const { trustProxy = false } = options;
  if (typeof trustProxy !== "boolean") throw invalid("trustProxy", trustProxy, "true or false");
  await call(connection, fenced, (token, client) => statements.join(token, trustProxy ? null : client.processID));
}

export async function leave(statements: Statements, connection: JoinableConnection, fenced: Fenced): Promise<void> {
  // The text skips the check of the grant, which may have been released by now.
  await call(connection, typeof fenced === "string" ? fenced : fenced?.token, (token) => statements.leave(token));
}

/** Closes the connection after any failure, so that it is neither used unfenced nor reused while joined. */
async function call(
  connection: JoinableConnection,
  fenced: Fenced,
  statement: (token: string, client: Client) => BoundStatement,
): Promise<void> {
  const client = connection as Client;
  if (!Number.isInteger(client?.processID) || typeof client.end !== "function") {
    throw new InvalidError("the first argument is not a connection: want a connected pg.Client or the result of pool.connect(), without pg-native");
  }
  observeClient(client);
  let lock;
  try {
    const parsed = tokenOf(fenced);
    lock = parsed.lock;
    const { text, values } = statement(parsed.token, client);
    await client.query(text, values);
  } catch (cause) {
    client.end().catch(() => {}); // It refuses statements at once, but may wait long for a silent server.
    throw explain(cause, lock);
  }
}

function explain(cause: unknown, lock: string | undefined): unknown {
  if (cause instanceof HoldfastError) return cause;
  const message = driverMessage(cause);
  const details = { lock, cause };
  switch (sqlState(cause)) {
    case "3F000":
    case "42883":
    case "ZHF32":
      return new InvalidError(`the gate is missing or outdated (${message}): ${installAdvice}`, details);
    case "ZHF30":
      return new InvalidError(`${message}. For a proxy that keeps one server connection for each client, set trustProxy`, details);
    case "ZHF31":
      return new InvalidError(message, details);
    case "2D000":
    case "25P02":
      return new InvalidError("a transaction was open, and has been rolled back: join and leave outside any transaction", details);
  }
  if (isDisconnect(cause)) return new UnavailableError(`the connection was lost, or ended by a newer holder: ${message}`, details);
  return asRefusal(cause, lock) ?? cause;
}
