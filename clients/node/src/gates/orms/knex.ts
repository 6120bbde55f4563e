import { type Handle, type HandleGuard, type StatementObserver, endedError } from "../sql/handle.js";
import { Origin } from "./origin.js";

interface KnexTransaction {
  isTransaction: true;
  on(event: "query" | "query-response", listener: () => void): void;
  on(event: "query-error", listener: (error: unknown) => void): void;
}

export function isKnex(tx: unknown): tx is KnexTransaction {
  const { isTransaction, on } = (tx ?? {}) as Partial<KnexTransaction>;
  return isTransaction === true && typeof on === "function";
}

/** Follows Knex's statements on MySQL by its events, because `knex(table).transacting(tx)` calls no method of the handle. */
export function knexHandle<Tx extends KnexTransaction>(tx: Tx, guard: HandleGuard, observer: StatementObserver): Handle<Tx> {
  const origin = new Origin(guard);
  let blockFailed = false;
  tx.on("query", () => {
    // Until Knex sends ROLLBACK, it would accept a statement although the connection is leaving its tokens.
    if (blockFailed && !origin.isOrm) throw endedError();
  });
  tx.on("query-response", () => {
    if (!origin.isOrm) observer.ran();
  });
  tx.on("query-error", (error) => {
    // The gate's own statements fail once the transaction has ended.
    if (!origin.isOrm || !observer.conflict) observer.failed(error);
  });
  return {
    tx,
    run: (callback) => origin.runAsCallback(callback),
    settle(succeeded) {
      blockFailed = !succeeded;
    },
  };
}
