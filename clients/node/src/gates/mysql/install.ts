import { InvalidError, messageOf } from "../../errors.js";
import type { MySQLConnection } from "./connections.js";
import { needsPrivilege, signalOf } from "./driver-errors.js";
import { type Send, currentDatabase, finds, hasGate, queryText, quote, suffix } from "./location.js";
import { refuseTwoGates } from "./safety.js";

/** The text of sql/mysql.sql, which the build inserts. */
declare const MYSQL_SCRIPT: string;

/** Installs the gate where the holdfast command would. After an error, the caller must close the connection. */
export async function install(connection: MySQLConnection): Promise<void> {
  const send: Send = (sql) => connection.query(sql);
  await refuseTwoGates(send);
  const current = await currentDatabase(send);
  const isApart = current !== "" && !(await hasGate(send, current)) && !(await hasProcedures(send)) && (await finds(send, `USE ${quote(current + suffix)}`));
  await runScript(connection);
  if (isApart) await send(`USE ${quote(current)}`);
}

/** A fresh migration drops the tables of a gate and leaves its procedures, whose holder may still be running. */
async function hasProcedures(send: Send): Promise<boolean> {
  const sql = "SELECT routine_name FROM information_schema.ROUTINES WHERE routine_schema = DATABASE() AND routine_name = 'holdfast_arm'";
  return (await queryText(send, sql)) !== "";
}

/** Runs the install script, whose statements need one connection. It leaves a newer release's gate as it is. */
async function runScript(connection: MySQLConnection): Promise<void> {
  const statements = MYSQL_SCRIPT.replace(/^DELIMITER .*$/gm, "").split(/\/\/$/m).filter((statement) => statement.trim() !== "");
  try {
    for (const [i, statement] of statements.entries()) {
      const definition = statement.includes("DROP PROCEDURE") ? statements[i + 1]! : statement;
      if (!(await isCurrent(connection, definition))) await connection.query(statement);
    }
  } catch (error) {
    if (needsPrivilege(error)) {
      throw new InvalidError(`${messageOf(error)}: run "holdfast gate sql install" as the user who installed the gate, or as an administrator`, { cause: error });
    }
    if (signalOf(error)?.state !== "ZHF33") throw error;
    await connection.query(statements.at(-1)!); // restores the session's settings
  }
}

/**
 * Reports whether a statement defines a procedure that the database already has. Running it would wait for fenced
 * transactions, and block new ones. On MariaDB, one without a revision may be from before 0.5.0.
 */
async function isCurrent(connection: MySQLConnection, statement: string): Promise<boolean> {
  const procedure = /^CREATE .*PROCEDURE .*?(holdfast_\w+)\(/m.exec(statement)?.[1];
  if (procedure === undefined) return false;
  const revision = /^COMMENT ('holdfast revision \d+')/m.exec(statement)?.[1];
  const condition = revision === undefined ? "LOCATE('MariaDB', VERSION()) = 0" : `routine_comment = ${revision}`;
  // A procedure that was corrected within its revision declares its data access.
  const access = /^(READS|MODIFIES) SQL DATA$/m.exec(statement)?.[0];
  const isCorrected = access === undefined ? "TRUE" : `sql_data_access = '${access}'`;
  const [rows] = (await connection.query(`SELECT 1 FROM information_schema.ROUTINES
    WHERE routine_schema = DATABASE() AND routine_name = '${procedure}' AND ${condition} AND ${isCorrected}`)) as [unknown[]];
  return rows.length > 0;
}
