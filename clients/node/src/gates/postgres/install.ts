import { checkKeys, checkSize, invalidText } from "../../validate.js";

/** The text of sql/postgresql.sql. The build embeds it, because bundlers lose data files. */
declare const POSTGRESQL_SCRIPT: string;

/**
 * Returns the SQL that installs or upgrades the PostgreSQL gate, for use in a migration.
 * It is one statement, can be repeated, and neither begins nor ends a transaction.
 *
 * @param options - `schema` is the gate's schema. Default: `holdfast`.
 */
export function postgresInstallSql(options: { schema?: string | undefined } = {}): string {
  checkKeys("options", options, ["schema"]);
  const { schema = "holdfast" } = options;
  checkSize("schema", schema, 63);
  if (typeof schema !== "string" || !/^[a-z0-9_]+$/.test(schema)) {
    throw invalidText("schema", schema, "has a character that is not allowed", "1 to 63 characters from a-z, 0-9 and _");
  }
  return POSTGRESQL_SCRIPT.replaceAll('"holdfast"', `"${schema}"`);
}

/** Names the client's own functions first, because users of the engine may have no holdfast program. */
export const installAdvice =
  'in a new migration, run postgresInstallSql(), or engineInstallSql({ jobRoles: [ROLE] }) for the engine; or run "holdfast gate sql install", or set schema';
