import { checkKeys, invalidText } from "../../validate.js";

/** The options of a transaction. */
export interface TransactionOptions {
  /** Default: the database's. */
  isolation?: "read committed" | "repeatable read" | "serializable" | undefined;
}

const isolationLevels = ["read committed", "repeatable read", "serializable"];

/** Checks the options, and returns their isolation level as SQL. */
export function isolationOf(options: TransactionOptions): string | undefined {
  checkKeys("options", options, ["isolation"]);
  const { isolation } = options;
  if (isolation !== undefined && !isolationLevels.includes(isolation)) {
    throw invalidText("isolation", isolation, "is an unknown level", `one of: ${isolationLevels.join(", ")}`);
  }
  return isolation;
}
