import { isMissing } from "./driver-errors.js";

/** Sends one statement. */
export type Send = (sql: string) => PromiseLike<unknown>;

/** Makes the name of a database that is only for the gate of another. */
export const suffix = "_holdfast";
const maxDatabases = 10_000;

export function quote(name: string): string {
  return `\`${name.replaceAll("`", "``")}\``;
}

/**
 * Remembers which databases keep their gate apart. The rule is that of the holdfast command: if shop
 * has no table holdfast_gate, its gate is in shop_holdfast. One gate object may serve many tenants' databases.
 */
export class Locations {
  readonly #apart = new Set<string>();

  /**
   * Calls `begin` with the prefix of the gate's procedures. It searches only after a call has
   * missed the gate, so that a gate in the current database costs no further statement.
   */
  async withGate(send: Send, begin: (prefix: string) => Promise<void>): Promise<void> {
    const known = this.#apart.size === 0 ? "" : this.#prefixOf(await currentDatabase(send));
    try {
      await begin(known);
    } catch (error) {
      if (!(error instanceof Error && isMissing(error.cause))) throw error;
      const found = await this.#search(send);
      if (found === known) throw error;
      await begin(found);
    }
  }

  async #search(send: Send): Promise<string> {
    const current = await currentDatabase(send);
    const isApart = current !== "" && !(await hasGate(send, current)) && (await hasGate(send, current + suffix));
    if (this.#apart.size >= maxDatabases) this.#apart.clear();
    if (isApart) this.#apart.add(current);
    else this.#apart.delete(current);
    return this.#prefixOf(current);
  }

  #prefixOf(database: string): string {
    return this.#apart.has(database) ? `${quote(database + suffix)}.` : "";
  }
}

/** Returns the connection's database, or "". */
export function currentDatabase(send: Send): Promise<string> {
  return queryText(send, "SELECT DATABASE() AS name");
}

/** Returns the one value of a query, or "". */
export async function queryText(send: Send, sql: string): Promise<string> {
  let result = await send(sql);
  // Each library wraps the one value in its own way, but puts the rows first or calls them `rows`.
  for (let depth = 0; depth < 5 && typeof result === "object" && result !== null; depth++) {
    if (result instanceof Uint8Array) return Buffer.from(result).toString();
    result = "rows" in result ? result.rows : (Object.values(result) as unknown[])[0];
  }
  return typeof result === "string" ? result : "";
}

export function hasGate(send: Send, database: string): Promise<boolean> {
  // A query of information_schema would begin a transaction, or fix its snapshot.
  return finds(send, `SHOW CREATE TABLE ${quote(database)}.holdfast_gate`);
}

/** Sends a statement, and reports whether the database or table that it names exists. */
export async function finds(send: Send, sql: string): Promise<boolean> {
  try {
    await send(sql);
    return true;
  } catch (error) {
    if (isMissing(error)) return false;
    throw error;
  }
}
