const url = process.env.DATABASE_URL;
const knex = require("knex")(url?.startsWith("mysql") ? { client: "mysql2", connection: { uri: url } } : { client: "pg", connection: url });

const migrationSource = {
  getMigrations: async () => ["fill"],
  getMigrationName: String,
  getMigration: async () => ({
    /** @param {import("knex").Knex} db */
    up: (db) => db("item").insert({ id: 1 }),
    /** @param {import("knex").Knex} db */
    down: (db) => db("item").delete(),
  }),
};

async function main() {
  console.log(await knex.migrate.latest({ migrationSource }));
  console.log(await knex.migrate.rollback({ migrationSource }));
  console.log(await knex.migrate.latest({ migrationSource }));
  await knex.destroy();
}

main();
