import type { MySQLConnection } from "./connections.js";

/** The text of sql/mysql.sql, which the build inserts. */
declare const MYSQL_SCRIPT: string;

/** Runs the install script, whose statements need one connection. */
export async function install(connection: MySQLConnection): Promise<void> {
  for (const statement of MYSQL_SCRIPT.replace(/^DELIMITER .*$/gm, "").split(/\/\/$/m)) {
    const procedure = /^CREATE .*PROCEDURE .*?(holdfast_\w+)\(/m.exec(statement)?.[1];
    if (statement.trim() === "" || (procedure && (await isKept(connection, procedure)))) continue;
    await connection.query(statement);
  }
}

/** MariaDB replaces an existing procedure. MySQL keeps it, but its CREATE would still wait for fenced transactions, and block new ones. */
async function isKept(connection: MySQLConnection, procedure: string): Promise<boolean> {
  const [rows] = (await connection.query(`SELECT 1 FROM information_schema.ROUTINES
    WHERE routine_schema = DATABASE() AND routine_name = '${procedure}' AND LOCATE('MariaDB', VERSION()) = 0`)) as [unknown[]];
  return rows.length > 0;
}
