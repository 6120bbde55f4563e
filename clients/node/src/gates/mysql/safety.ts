import { InvalidError } from "../../errors.js";
import { hasTooManyRows } from "./driver-errors.js";
import { type Send, queryText } from "./location.js";

/** The text of sql/mysql-refusal.sql, which the build inserts. */
declare const MYSQL_REFUSAL: string;

const maxTokens = 10_000;
const unknownRefusal = 'the gate is outdated, or the database has two: run "holdfast gate sql install"';

/** Throws if the gate's refusal meets a condition. The statement fails in that case, because an ORM's `query` need not return rows. */
async function refuseIf(send: Send, condition: string): Promise<void> {
  try {
    await send(`SELECT (SELECT 1 UNION ALL SELECT 2 FROM (${MYSQL_REFUSAL}) AS verdict WHERE ${condition}) AS safe`);
  } catch (error) {
    if (!hasTooManyRows(error)) throw error;
    const refusal = await queryText(send, MYSQL_REFUSAL);
    throw new InvalidError(refusal.replace(/^ZHF\d\d: /, "") || unknownRefusal);
  }
}

/** Throws if both the database and the one for its gate have a gate. */
export function refuseTwoGates(send: Send): Promise<void> {
  return refuseIf(send, "LOCATE('ZHF30', refusal) = 1");
}

/**
 * Refuses a gate that is outdated, and a database that has two. A restore or an old migration can cause that
 * while the program runs, so the gate is checked at each arming, and before the first use of any other token.
 */
export class Safety {
  readonly #checked = new Set<string>();

  /** Reports whether the gate was safe when this token was first used. */
  knows(token: string): boolean {
    return this.#checked.has(token);
  }

  /** Throws `InvalidError` unless the gate is safe. Its query may begin a transaction, or fix a snapshot. */
  async check(send: Send, token: string): Promise<void> {
    this.#checked.delete(token);
    await refuseIf(send, "LENGTH(refusal) > 0");
    if (this.#checked.size >= maxTokens) this.#checked.clear();
    this.#checked.add(token);
  }

  /** Checks a new token's gate, first in a transaction. */
  async checkInBlock(send: Send, token: string): Promise<void> {
    if (this.knows(token)) return;
    await send("SAVEPOINT holdfast_probe");
    await this.check(send, token);
    await send("ROLLBACK TO SAVEPOINT holdfast_probe"); // discards the query's snapshot, as in holdfast_carry
  }
}
