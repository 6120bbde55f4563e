import { DataTypes, Sequelize } from "sequelize";
import { OrmGate } from "../holdfast.mjs";

export function open({ url, connections, replication = false }) {
  const sequelize = new Sequelize(url, { pool: { max: connections }, logging: false, replication });
  for (const table of ["guarded", "plain"]) {
    sequelize.define(table, { id: { type: DataTypes.TEXT, primaryKey: true } }, { tableName: table, timestamps: false });
  }
  return {
    db: sequelize,
    gate: (options) =>
      new OrmGate((work, options) => sequelize.transaction({ ...options }, work), {
        query: (text, transaction) => sequelize.query(text, { transaction }),
        pool: null,
        ...options,
      }),
    transaction: (work) => sequelize.transaction(work),
    // The statements of a savepoint may name the outer transaction, and carry must.
    savepoint: (transaction, work) => sequelize.transaction({ transaction }, () => work(transaction)),
    write: (transaction, table, id) => sequelize.model(table).create({ id }, { transaction }),
    sql: (transaction, text) => sequelize.query(text, { transaction }),
    close: () => sequelize.close(),
  };
}
