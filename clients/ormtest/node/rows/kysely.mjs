import { Kysely, PostgresDialect, sql } from "kysely";
import pg from "pg";
import { OrmGate } from "../holdfast.mjs";

export function open({ url, connections, plugins }) {
  const pool = new pg.Pool({ connectionString: url, max: connections });
  const db = new Kysely({ dialect: new PostgresDialect({ pool }), plugins });
  return {
    db,
    gate: (options) =>
      new OrmGate((work, level) => (level ? db.transaction().setIsolationLevel(level) : db.transaction()).execute(work), {
        query: (text, tx) => sql.raw(text).execute(tx ?? db),
        pool,
        ...options,
      }),
    transaction: (work) => db.transaction().execute(work),
    write: (tx, table, id) => tx.insertInto(table).values({ id }).execute(),
    sql: (tx, text) => sql.raw(text).execute(tx),
    close: () => db.destroy(),
  };
}
