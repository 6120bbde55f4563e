import { OrmGate } from "../holdfast.mjs";

/** Opens a database with either version of postgres.js. */
export function openWith(postgres, { url, connections, prepare }) {
  // Notices go to standard output by default, which belongs to the protocol.
  const sql = postgres(url, { max: connections, prepare, onnotice: () => {} });
  return {
    db: sql,
    gate: (options) =>
      new OrmGate((work, options) => sql.begin(options ?? "", work), {
        query: (text, tx) => (tx ?? sql).unsafe(text),
        pool: null,
        ...options,
      }),
    transaction: (work) => sql.begin(work),
    savepoint: (tx, work) => tx.savepoint(work),
    write: (tx, table, id) => tx`INSERT INTO ${tx(table)} ${tx({ id })}`,
    sql: (tx, text) => tx.unsafe(text),
    close: () => sql.end({ timeout: 0 }),
  };
}
