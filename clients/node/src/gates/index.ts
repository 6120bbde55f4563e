export type { Fenced, Gate } from "./gate.js";
export { HttpGate } from "./http.js";
export type { HttpGateOptions } from "./http.js";
export { PostgresGate } from "./postgres.js";
export type { PostgresGateOptions, SqlExecutor, TransactionOptions } from "./postgres.js";
export type { PostgresConnection, PostgresPool } from "./postgres-connection.js";
