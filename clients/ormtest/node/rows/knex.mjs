import createKnex from "knex";
import { OrmGate } from "../holdfast.mjs";

export function open({ url, connections }) {
  // Knex logs to standard output by default, which belongs to the protocol.
  const log = { warn: console.error, error: console.error };
  const knex = createKnex({ client: "pg", connection: url, pool: { min: 0, max: connections }, log });
  return {
    db: knex,
    gate: (options) =>
      new OrmGate((work, options) => knex.transaction(work, options), {
        query: (text, tx) => (tx ?? knex).raw(text),
        pool: null,
        ...options,
      }),
    transaction: (work) => knex.transaction(work),
    savepoint: (tx, work) => tx.transaction(work),
    write: (tx, table, id) => tx(table).insert({ id }),
    sql: (tx, text) => tx.raw(text),
    close: () => knex.destroy(),
  };
}
