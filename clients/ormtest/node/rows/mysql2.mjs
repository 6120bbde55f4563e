import mysql from "mysql2/promise";
import { MySQLGate } from "../holdfast.mjs";

export function open({ url, connections }) {
  const pool = mysql.createPool({ uri: url, connectionLimit: connections });
  return {
    db: pool,
    gate: () => new MySQLGate(pool),
    write: (tx, table, id) => tx.execute(`INSERT INTO ${mysql.escapeId(table)} VALUES (?)`, [id]),
    sql: (tx, text) => tx.query(text),
    close: () => pool.end(),
  };
}
