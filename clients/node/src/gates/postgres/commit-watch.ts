// An ORM reports success when PostgreSQL answers its COMMIT with a rollback, and a rollback to a savepoint
// undoes `carry`. In a transaction that the application began, only the `pg` client sees enough to correct that.
import { RefusedError, stringProperty } from "../../errors.js";
import type { Query } from "./database.js";
import { abortedState, isUnreplicatedNotice, otherTransactionState, sqlState, unreplicatedError } from "./driver-errors.js";
import type { PgClient } from "./pg-client.js";
import { clientBehind, noteReceiver, observeClient } from "./pool.js";

type Callback = (error: unknown, result?: unknown) => void;
type Method = (...args: unknown[]) => unknown;

const commitStatement = /^[\s;]*(COMMIT|END)(\s+(WORK|TRANSACTION))?(\s+AND(\s+NO)?\s+CHAIN)?[\s;]*$/i;

const watches = new WeakMap<PgClient, CommitWatch>();
/** The running calls of {@link findClient}, by the prototype of their clients. */
const searches = new WeakMap<object, { count: number; unwrap: () => void }>();

/** Checks the commit of the transaction that is open on one client. */
class CommitWatch {
  /** The statements that carry the transaction's tokens. */
  readonly carries: string[] = [];
  readonly #client: PgClient;
  readonly #lock: string | undefined;
  readonly #unwrap: () => void;

  constructor(client: PgClient, lock: string | undefined) {
    this.#client = client;
    this.#lock = lock;
    watches.set(client, this);
    this.#unwrap = wrapMethod(client, "query", (_, next, args) => this.#query(next, args));
    client.connection.on("readyForQuery", this.#onReady).on("commandComplete", this.#onComplete);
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
    this.#unwrap();
    this.#client.connection.off("readyForQuery", this.#onReady).off("commandComplete", this.#onComplete);
  }

  #query(next: Method, args: unknown[]): unknown {
    const { submit, text = args[0], callback: ownCallback } = (args[0] ?? {}) as Record<string, unknown>;
    // An object that submits itself cannot be sent in another way.
    if (submit || typeof text !== "string" || !commitStatement.test(withoutComments(text))) return next(...args);
    const committed = this.#commit(text, next as Query);
    const callback = [...args, ownCallback].find((arg): arg is Callback => typeof arg === "function");
    return callback ? void committed.then((result) => callback(null, result), callback) : committed;
  }

  /** Carries the tokens again and commits, in one text so that no other statement comes between. */
  async #commit(text: string, send: Query): Promise<unknown> {
    this.#stop();
    const lock = this.#lock;
    let unreplicated = false;
    const onNotice = (notice: unknown): void => void (unreplicated ||= isUnreplicatedNotice(notice));
    this.#client.on("notice", onNotice);
    let results;
    try {
      results = await send([...this.carries, text].join("; "));
    } catch (error) {
      // An ORM takes a failed commit for the end of the transaction.
      await send("ROLLBACK").then(undefined, () => {});
      if (sqlState(error) !== abortedState) throw error;
      throw new RefusedError("aborted", "the transaction was rolled back, because a statement failed and its error was caught", { lock });
    } finally {
      this.#client.off("notice", onNotice);
    }
    if (unreplicated) throw unreplicatedError(lock);
    return [results].flat().at(-1);
  }
}

/** Calls `carry`, and has the commit of the client's transaction repeat `statement`, and fail unless it commits. */
export async function watchCommit(client: PgClient, statement: string, lock: string | undefined, carry: () => Promise<void>): Promise<void> {
  observeClient(client);
  let inTransaction = true;
  try {
    await carry();
  } catch (error) {
    inTransaction = sqlState((error as Error | undefined)?.cause) !== otherTransactionState;
    throw error;
  } finally {
    // The watch starts last, because the answer to a BEGIN that was not awaited would end it.
    if (inTransaction) {
      const { carries } = watches.get(client) ?? new CommitWatch(client, lock);
      if (carries.at(-1) !== statement) carries.push(statement);
    }
  }
}

/**
 * Returns the client that `query` reaches, even in an ORM's own pool. For one round trip it follows the notices of
 * every client of the class. It leaves the class's `query` alone, which instrumentation wraps and expects to unwrap.
 */
export async function findClient(query: Query, clientClass: unknown): Promise<unknown> {
  const prototype = (clientClass as { prototype?: object } | undefined)?.prototype;
  if (!prototype) return clientBehind(query);
  const search = searches.get(prototype) ?? {
    count: 0,
    unwrap: wrapMethod(prototype, "emit", (client, next, args) => {
      if (args[0] === "notice") noteReceiver(client, args[1]);
      return next(...args);
    }),
  };
  searches.set(prototype, search);
  search.count++;
  try {
    return await clientBehind(query);
  } finally {
    if (--search.count === 0) {
      searches.delete(prototype);
      search.unwrap();
    }
  }
}

/** Wraps a method until the result is called. Wrappers that others add or remove meanwhile keep their effect. */
function wrapMethod(target: object, name: string, around: (self: object, next: Method, args: unknown[]) => unknown): () => void {
  const own = Object.hasOwn(target, name) ? (Reflect.get(target, name) as Method) : undefined;
  let active = true;
  function wrapper(this: object, ...args: unknown[]): unknown {
    const next = (own ?? (Reflect.get(Reflect.getPrototypeOf(target)!, name) as Method)).bind(this);
    return active ? around(this, next, args) : next(...args);
  }
  Reflect.set(target, name, wrapper);
  return () => {
    active = false;
    if (Reflect.get(target, name) !== wrapper) return;
    if (own) Reflect.set(target, name, own);
    else Reflect.deleteProperty(target, name);
  };
}

/** Replaces SQL comments, which can be nested, by spaces. It ignores quoting, because a COMMIT has none. */
function withoutComments(sql: string): string {
  let text = "";
  let depth = 0;
  let inLineComment = false;
  for (const part of sql.split(/(\/\*|\*\/|--|[\r\n])/)) {
    if (inLineComment) {
      inLineComment = part !== "\n" && part !== "\r";
    } else if (part === "/*") {
      depth++;
      text += " ";
    } else if (depth > 0) {
      if (part === "*/") depth--;
    } else {
      inLineComment = part === "--";
      text += inLineComment ? " " : part;
    }
  }
  return text;
}
