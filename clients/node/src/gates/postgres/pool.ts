/** The part of a `pg.Pool` that the gate observes. */
export interface ObservedPool {
  on(event: "acquire" | "error", listener: (event: unknown) => void): unknown;
  readonly totalCount?: number;
  readonly waitingCount?: number;
}

const protectedEmitters = new WeakSet<object>();

/**
 * Keeps an `error` event of a `pg` client or pool from crashing the process. The gate's idle
 * limit causes such events. Statements on that connection still fail, and the pool discards it.
 *
 * @returns Whether it added a listener.
 */
export function ignoreErrorEvents(emitter: unknown): boolean {
  const target = emitter as Partial<ObservedPool> | undefined;
  if (typeof target?.on !== "function" || protectedEmitters.has(target)) return false;
  protectedEmitters.add(target);
  target.on("error", () => {});
  return true;
}

/** Applies {@link ignoreErrorEvents} to a pool, and to every client that it hands out, also to an ORM. */
export function protectPool(pool: ObservedPool): void {
  if (ignoreErrorEvents(pool)) pool.on("acquire", ignoreErrorEvents);
}

/** Says why a statement has not been answered. */
export function explainSilence(pool: ObservedPool | undefined): string {
  const advice = "take the lock before a connection or transaction, so that waiters hold none";
  if (pool?.waitingCount) return `all ${pool.totalCount} connections of the pool are in use: ${advice}`;
  return pool ? "PostgreSQL did not answer" : `PostgreSQL did not answer, or all connections of the pool are in use: ${advice}`;
}
