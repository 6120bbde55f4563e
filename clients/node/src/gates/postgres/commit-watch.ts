// An ORM reports success when PostgreSQL answers its COMMIT with a rollback, and a rollback to a savepoint
// undoes `carry`. In a transaction that the application began, only the `pg` client sees enough to correct that.
import type { EventEmitter } from "node:events";
import { OutcomeUnknownError, RefusedError, stringProperty } from "../../errors.js";
import type { Query } from "./database.js";
import { abortedState, isUnreplicatedNotice, sqlState } from "./driver-errors.js";
import { observeClient } from "./pool.js";

type Callback = (error: unknown, result?: unknown) => void;

/** The part of `pg.Client` that is used here. The native client has no `connection`. */
interface PgClient extends EventEmitter {
  readonly connection?: EventEmitter;
  query: (...args: unknown[]) => unknown;
}

const commitStatement = /^\s*(COMMIT|END)(\s+(WORK|TRANSACTION))?[\s;]*$/i;
const markComment = /\/\* holdfast (\d+) \*\/$/;

const wrappedPrototypes = new WeakSet<object>();
const watches = new WeakMap<PgClient, CommitWatch>();
/** What to do with the client that sends a marked statement, by the mark. */
const marks = new Map<string, (client: PgClient) => void>();
let lastMark = 0;

/** Checks the commit of the transaction that is open on one client. */
class CommitWatch {
  /** The statements that carry the transaction's tokens. */
  readonly carries: string[] = [];
  readonly #client: PgClient;
  readonly #lock: string | undefined;

  constructor(client: PgClient, lock: string | undefined) {
    this.#client = client;
    this.#lock = lock;
    watches.set(client, this);
    client.connection?.on("readyForQuery", this.#onReady).on("commandComplete", this.#onComplete);
  }

  readonly #onReady = (message: unknown): void => {
    if (stringProperty(message, "status") === "I") this.#stop();
  };

  /** One text can end the transaction and begin the next. */
  readonly #onComplete = (message: unknown): void => {
    if (/^(COMMIT|BEGIN|START TRANSACTION)$/.test(stringProperty(message, "text") ?? "")) this.#stop();
  };

  #stop(): void {
    watches.delete(this.#client);
    this.#client.connection?.off("readyForQuery", this.#onReady).off("commandComplete", this.#onComplete);
  }

  /** Carries the tokens again and commits, in one text so that no other statement comes between. */
  async commit(send: Query): Promise<unknown> {
    this.#stop();
    const lock = this.#lock;
    let unreplicated = false;
    const onNotice = (notice: unknown): void => void (unreplicated ||= isUnreplicatedNotice(notice));
    this.#client.on("notice", onNotice);
    let results;
    try {
      results = await send([...this.carries, "COMMIT"].join("; "));
    } catch (error) {
      // An ORM takes a failed commit for the end of the transaction.
      await send("ROLLBACK").then(undefined, () => {});
      if (sqlState(error) !== abortedState) throw error;
      throw new RefusedError("aborted", "the transaction was rolled back, because a statement failed and its error was caught", { lock });
    } finally {
      this.#client.off("notice", onNotice);
    }
    if (unreplicated) throw new OutcomeUnknownError("committed on the primary, but the synchronous standbys have not confirmed it", { lock });
    return [results].flat().at(-1);
  }
}

/** Lets {@link watchCommit} find the clients of this class, including those in an ORM's own pool. Other statements pass unchanged. */
export function interceptClients(clientClass: unknown): void {
  const prototype = (clientClass as { prototype?: Partial<PgClient> } | undefined)?.prototype;
  const original = prototype?.query;
  if (!prototype || typeof original !== "function" || wrappedPrototypes.has(prototype)) return;
  wrappedPrototypes.add(prototype);
  prototype.query = function query(this: PgClient, ...args: unknown[]): unknown {
    if (marks.size > 0 && this.connection) marks.get(markComment.exec(textOf(args[0]))?.[1] ?? "")?.(this);
    const watch = watches.get(this);
    if (!watch || !commitStatement.test(textOf(args[0]))) return original.apply(this, args);
    const committed = watch.commit((sql) => original.call(this, sql) as Promise<unknown>);
    const callback = args.find((arg): arg is Callback => typeof arg === "function");
    return callback ? void committed.then((result) => callback(null, result), callback) : committed;
  };
}

/**
 * Calls `carry`, and has the commit of the transaction that `query` reaches repeat `statement`, and fail unless it commits.
 *
 * @returns Whether the statements went through an intercepted client. Otherwise the commit is not watched.
 */
export async function watchCommit(query: Query, statement: string, lock: string | undefined, carry: (query: Query) => Promise<void>): Promise<boolean> {
  const mark = String(++lastMark);
  let watched = false;
  // Every statement renews the watch, which the answer to a BEGIN that was not awaited would end.
  marks.set(mark, (client) => {
    watched = true;
    observeClient(client);
    const { carries } = watches.get(client) ?? new CommitWatch(client, lock);
    if (carries.at(-1) !== statement) carries.push(statement);
  });
  try {
    await carry((sql) => query(`${sql} /* holdfast ${mark} */`));
    return watched;
  } finally {
    marks.delete(mark);
  }
}

/** Returns the text of a query. An object that submits itself, or has its own callback, cannot be sent in another way. */
function textOf(query: unknown): string {
  if (typeof query === "string") return query;
  const { submit, callback } = (query ?? {}) as Record<string, unknown>;
  return submit || callback ? "" : (stringProperty(query, "text") ?? "");
}
