// Fills in the choices of the installer that all clients share.
import { postgresInstallSql } from "../gates/postgres/install.js";
import { checkKeys, checkSize, invalid, invalidText } from "../validate.js";

/** The text of sql/engine-install.sql. The build embeds it, because bundlers lose data files. */
declare const ENGINE_INSTALLER: string;

const maxRoleBytes = 63;

/** The options of `engineInstallSql`. */
export interface EngineInstallOptions {
  /** Roles that get the rights to take locks and run jobs. With any, the statement also adds the gate if the database has none. */
  jobRoles?: readonly string[] | undefined;
  /** Roles that get the rights to monitor and back up. */
  readRoles?: readonly string[] | undefined;
}

/**
 * Returns the SQL that installs or upgrades the PostgreSQL engine, for use in a migration.
 * It is one statement, and can be repeated. Run it without parameters, as the role that is to own the tables.
 * Unlike `holdfast engine install`, it refuses an upgrade that would lock out running clients.
 */
export function engineInstallSql(options: EngineInstallOptions = {}): string {
  checkKeys("options", options, ["jobRoles", "readRoles"]);
  return script({
    upgrades: "true",
    job_roles: literals("jobRoles", options.jobRoles),
    read_roles: literals("readRoles", options.readRoles),
    gate: postgresInstallSql(),
  });
}

/** Returns the statement that makes the engine safe to use, unless it is. */
export function firstUseSql(): string {
  return script({ upgrades: "false", job_roles: "", read_roles: "", gate: "NULL;" });
}

function script(choices: Record<string, string>): string {
  // A running application would install as soon as pg_restore has dropped the tables.
  const values: Record<string, string> = { ...choices, avoids_restores: "true" };
  return ENGINE_INSTALLER.replace(/\{\{(\w+)\}\}/g, (_, name: string) => values[name]!);
}

function literals(option: string, roles: unknown = []): string {
  if (!Array.isArray(roles)) throw invalid(option, roles, "an array of role names");
  return Array.from(roles, (role: unknown) => literal(option, role)).join(", ");
}

/** Quotes a name, so that it ends no dollar quote and looks like no parameter. */
function literal(option: string, role: unknown): string {
  const name = `a role in ${option}`;
  checkSize(name, role, maxRoleBytes);
  if (typeof role !== "string" || !/^[^\0\p{Cs}]+$/u.test(role)) {
    throw invalidText(name, role, "contains U+0000 or an incomplete character", `a name of 1 to ${maxRoleBytes} bytes`);
  }
  return `E'${role.replace(/[^\w\P{ASCII}-]/gu, (character) => `\\x${Buffer.from(character).toString("hex")}`)}'`;
}
