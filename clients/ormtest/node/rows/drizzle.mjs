import { sql } from "drizzle-orm";
import { drizzle } from "drizzle-orm/node-postgres";
import { pgTable, text } from "drizzle-orm/pg-core";
import { OrmGate } from "../holdfast.mjs";

export function open({ url, connections, cache }) {
  const db = drizzle({ connection: { connectionString: url, max: connections }, cache });
  return {
    db,
    gate: (options) =>
      new OrmGate(db.transaction.bind(db), {
        query: (text, tx) => (tx ?? db).execute(sql.raw(text)),
        pool: db.$client,
        ...options,
      }),
    transaction: (work) => db.transaction(work),
    savepoint: (tx, work) => tx.transaction(work),
    write: (tx, table, id) => tx.insert(pgTable(table, { id: text() })).values({ id }),
    sql: (tx, text) => tx.execute(sql.raw(text)),
    close: () => db.$client.end(),
  };
}
