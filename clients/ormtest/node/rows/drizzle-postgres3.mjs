import { sql } from "drizzle-orm";
import { pgTable, text } from "drizzle-orm/pg-core";
import { drizzle } from "drizzle-orm/postgres-js";
import postgres from "postgres3";
import { OrmGate } from "../holdfast.mjs";

export function open({ url, connections, prepare, cache }) {
  const db = drizzle(postgres(url, { max: connections, prepare, onnotice: () => {} }), { cache });
  return {
    db,
    gate: (options) =>
      new OrmGate(db.transaction.bind(db), {
        query: (text, tx) => (tx ?? db).execute(sql.raw(text)),
        pool: null,
        ...options,
      }),
    transaction: (work) => db.transaction(work),
    savepoint: (tx, work) => tx.transaction(work),
    write: (tx, table, id) => tx.insert(pgTable(table, { id: text() })).values({ id }),
    sql: (tx, text) => tx.execute(sql.raw(text)),
    close: () => db.$client.end({ timeout: 0 }),
  };
}
