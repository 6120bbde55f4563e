import pg from "pg";
import { PostgresGate } from "../holdfast.mjs";

export function open({ url, connections }) {
  const pool = new pg.Pool({ connectionString: url, max: connections });
  return {
    db: pool,
    gate: (options) => new PostgresGate(pool, options),
    async transaction(work) {
      const client = await pool.connect();
      try {
        await client.query("BEGIN");
        await work(client);
        await client.query("COMMIT");
      } catch (error) {
        await client.query("ROLLBACK");
        throw error;
      } finally {
        client.release();
      }
    },
    write: (tx, table, id) => tx.query(`INSERT INTO ${pg.escapeIdentifier(table)} VALUES ($1)`, [id]),
    sql: (tx, text) => tx.query(text),
    close: () => pool.end(),
  };
}
