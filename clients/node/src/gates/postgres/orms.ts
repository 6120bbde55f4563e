// What the gate knows about the transaction objects of particular ORMs. Any other object passes unchanged.
import { type PgClient, asPgClient } from "./pg-client.js";

interface TypeOrmSource {
  queryResultCache?: object;
  createEntityManager(queryRunner: unknown): unknown;
}

interface TypeOrmManager {
  queryRunner?: { connect?(): Promise<unknown> };
  dataSource?: TypeOrmSource;
  /** The name of `dataSource` before TypeORM 1. */
  connection?: TypeOrmSource;
}

interface KnexTransaction {
  isTransaction?: boolean;
  client?: { acquireConnection?(): Promise<unknown> };
}

interface DrizzleTransaction {
  session?: { cache?: { onMutate?: unknown }; options?: object };
}

/** Returns the `pg` client of a transaction of TypeORM, Knex or Sequelize, which make their own connections. */
export async function clientOf(tx: unknown): Promise<PgClient | undefined> {
  const handle = (tx ?? {}) as TypeOrmManager & KnexTransaction;
  // Inside a transaction, both methods return the connection that it already has.
  if (typeof handle.queryRunner?.connect === "function") return asPgClient(await handle.queryRunner.connect());
  if (handle.isTransaction === true) return asPgClient(await handle.client?.acquireConnection?.());
  return asPgClient(handle.connection) ?? asPgClient(tx);
}

/**
 * Returns a handle for the same transaction whose reads skip the query cache of TypeORM or Drizzle.
 * A cached row may be older than the lock. Writes still invalidate the cache, and its other users are not affected.
 */
export function withoutCache<Tx>(tx: Tx): Tx {
  const handle = (tx ?? {}) as TypeOrmManager & DrizzleTransaction;
  const source = handle.queryRunner && (handle.dataSource ?? handle.connection);
  if (source?.queryResultCache) {
    const queryResultCache = skipping(source.queryResultCache, ["getFromCache", "storeInCache"]);
    return derive(source, { queryResultCache }).createEntityManager(handle.queryRunner) as Tx;
  }
  const { session } = handle;
  if (typeof session?.cache?.onMutate === "function" && Reflect.get(session.options ?? {}, "cache")) {
    const cache = skipping(session.cache, ["get", "put"]);
    return derive(handle, { session: derive(session, { cache, options: { ...session.options, cache } }) }) as Tx;
  }
  return tx;
}

/** Returns an object that inherits everything else from `base`. */
function derive<T extends object>(base: T, overrides: object): T {
  return Object.create(base, Object.getOwnPropertyDescriptors(overrides)) as T;
}

/** Returns a view of a cache in which the named methods do nothing. */
function skipping(cache: object, methods: readonly (string | symbol)[]): object {
  return new Proxy(cache, {
    get(target, key): unknown {
      if (methods.includes(key)) return () => Promise.resolve(undefined);
      const value: unknown = Reflect.get(target, key);
      return typeof value === "function" && key !== "constructor" ? value.bind(target) : value;
    },
  });
}
