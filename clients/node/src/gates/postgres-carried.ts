import { randomUUID } from "node:crypto";
import { stringProperty } from "../errors.js";
import type { PostgresConnection } from "./postgres-connection.js";

/** The running callbacks of every gate's `transaction`. */
const running = new Set<Carried>();
/** The messages that {@link Carried.behind} is sending, and who received each. */
const receivers = new Map<string, Carried | undefined>();

/** What `carry` added to a transaction, which a rollback to a savepoint may undo. */
export class Carried {
  readonly statements: string[] = [];
  /** The error of the first `carry` that failed. */
  failure: unknown;

  private constructor(readonly connection: PostgresConnection) {}

  /** Runs the callback of a transaction, and records what is carried meanwhile. */
  static async during<T>(connection: PostgresConnection, work: () => T | PromiseLike<T>): Promise<[T, Carried]> {
    const carried = new Carried(connection);
    const onNotice = (notice: unknown): void => {
      const message = stringProperty(notice, "message") ?? "";
      if (receivers.has(message)) receivers.set(message, carried);
    };
    connection.on("notice", onNotice);
    running.add(carried);
    try {
      return [await work(), carried];
    } finally {
      running.delete(carried);
      connection.removeListener("notice", onNotice);
    }
  }

  /** Returns the record of the transaction whose connection is `tx`. */
  static of(tx: unknown): Carried | undefined {
    return [...running].find(({ connection }) => connection === tx);
  }

  /** Whether any callback is running. */
  static get any(): boolean {
    return running.size > 0;
  }

  /** Returns the record of the transaction that an ORM's `run` reaches, whose connection receives a message sent through it. */
  static async behind(run: (sql: string) => PromiseLike<unknown>): Promise<Carried | undefined> {
    const message = `holdfast ${randomUUID()}`;
    receivers.set(message, undefined);
    try {
      await run(`DO 'BEGIN RAISE INFO ''${message}''; END'`); // client_min_messages does not filter INFO
      return receivers.get(message);
    } finally {
      receivers.delete(message);
    }
  }
}
