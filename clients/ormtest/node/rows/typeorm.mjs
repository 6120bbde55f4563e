import { DataSource, EntitySchema } from "typeorm";
import { OrmGate } from "../holdfast.mjs";

export async function open({ url, connections, cache }) {
  const entities = ["guarded", "plain"].map((name) => new EntitySchema({ name, columns: { id: { type: "text", primary: true } } }));
  const dataSource = await new DataSource({ type: "postgres", url, entities, poolSize: connections, cache }).initialize();
  return {
    db: dataSource,
    gate: (options) =>
      new OrmGate((work, level) => (level ? dataSource.transaction(level, work) : dataSource.transaction(work)), {
        query: (text, manager) => (manager ?? dataSource).query(text),
        pool: null,
        ...options,
      }),
    transaction: (work) => dataSource.transaction(work),
    savepoint: (manager, work) => manager.transaction(work),
    write: (manager, table, id) => manager.getRepository(table).insert({ id }),
    sql: (manager, text) => manager.query(text),
    close: () => dataSource.destroy(),
  };
}
