import { randomUUID } from "node:crypto";
import { stringProperty } from "../../errors.js";
import type { Silence } from "../obstacle.js";
import type { PoolState } from "../sql/pool-wait.js";
import { fullPool } from "../sql/waits.js";
import type { Query } from "./database.js";
import { isUnreplicatedNotice } from "./driver-errors.js";

/** The part of a `pg.Pool` that the gate observes. */
export interface ObservedPool {
  on(event: "acquire" | "error", listener: (client: unknown) => void): unknown;
  readonly totalCount?: number;
  readonly waitingCount?: number;
}

/** The part of a `pg` client that the gate observes. */
export interface ObservedClient {
  on(event: "error" | "notice", listener: (event: unknown) => void): unknown;
  release(destroy?: boolean): void;
}

const observed = new WeakSet<object>();
/** The messages that {@link clientBehind} is sending, and the client that received each. */
const receivers = new Map<string, ObservedClient | undefined>();
/** The number of the latest checkout of each client and pool, counted over all pools. */
const checkoutNumbers = new WeakMap<object, number>();
let checkouts = 0;
let unreplicatedNotices = 0;
const silentPools = new WeakSet<ObservedPool>();

/**
 * Keeps a client's `error` events, which a successor or an idle limit causes, from crashing the process.
 * Its statements still fail, and its pool discards it. It also lets {@link clientBehind} find the client.
 */
export function observeClient(client: Pick<ObservedClient, "on">): void {
  if (observed.has(client)) return;
  observed.add(client);
  client.on("error", () => {});
  client.on("notice", (notice) => {
    noteReceiver(client, notice);
    if (isUnreplicatedNotice(notice)) unreplicatedNotices++;
  });
}

/** Counts the commits of all observed clients that have stopped waiting for their standbys. */
export function cancelledWaits(): number {
  return unreplicatedNotices;
}

/** Records the client that received a notice, if {@link clientBehind} sent it. */
export function noteReceiver(client: object, notice: unknown): void {
  const message = stringProperty(notice, "message") ?? "";
  if (receivers.has(message)) receivers.set(message, client as ObservedClient);
}

/** Observes every client that a pool hands out, also to an ORM. */
export function observePool(pool: ObservedPool): void {
  if (observed.has(pool)) return;
  observed.add(pool);
  pool.on("error", () => {}); // A closed connection may report that after its return to the pool.
  pool.on("acquire", (client) => {
    checkoutNumbers.set(client as ObservedClient, ++checkouts);
    checkoutNumbers.set(pool, checkouts);
    silentPools.delete(pool);
    observeClient(client as ObservedClient);
  });
}

/** Returns the observed client that a function reaches, by sending a message through it. */
export async function clientBehind(query: Query): Promise<ObservedClient | undefined> {
  const message = `holdfast ${randomUUID()}`;
  receivers.set(message, undefined);
  try {
    await query(`DO 'BEGIN RAISE INFO ''${message}''; END'`); // client_min_messages does not filter INFO
    return receivers.get(message);
  } finally {
    receivers.delete(message);
  }
}

/** The client that an ORM checks out for one transaction. Prisma 6 keeps it forever if the commit or rollback fails. */
export class OrmCheckout {
  readonly #earlierCheckouts = checkouts;
  #discard: (() => void) | undefined;

  /** Finds the client through the transaction's `query`. */
  async identify(query: Query): Promise<ObservedClient | undefined> {
    const client = await clientBehind(query);
    if (!client || (checkoutNumbers.get(client) ?? 0) <= this.#earlierCheckouts) return client;
    const release = client.release.bind(client); // The pool makes a new function for each checkout.
    this.#discard = () => {
      release(true);
      client.release = () => {};
    };
    return client;
  }

  /** Removes the client from its pool, unless the ORM has returned it. */
  discardIfKept(): void {
    try {
      this.#discard?.();
    } catch {
      // The pool refuses a second release.
    }
  }
}

/** Polls a pool through its counters. */
export function pollByCounters(pool: ObservedPool): () => PoolState {
  let latest = checkoutNumbers.get(pool);
  return () => {
    const previous = latest;
    latest = checkoutNumbers.get(pool);
    if (!pool.waitingCount) return "free";
    return latest === previous ? "stuck" : "serving";
  };
}

/** Says why a statement has not been answered. */
export function explainSilence(pool: ObservedPool | undefined): Silence {
  if (!pool) return fullPool("PostgreSQL did not answer, or all connections of the pool are in use");
  if (!pool.waitingCount) return { obstacle: "unreachable", message: "PostgreSQL did not answer" };
  const inUse = `all ${pool.totalCount} connections of the pool are in use`;
  // A pool also counts the connections whose login is unanswered.
  return fullPool(silentPools.has(pool) ? `PostgreSQL did not answer, or ${inUse}` : inUse);
}

/** Records that an attempt had room in the pool and still got no answer, until the pool next hands out a connection. */
export function noteSilence(pool: ObservedPool): void {
  silentPools.add(pool);
}
