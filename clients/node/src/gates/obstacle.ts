// Classifies a failed attempt to arm. What follows from the class is decided in retry.ts.
import { isPoolerRefusal } from "../engine/errors.js";
import { RefusedError, UnavailableError, stringProperty } from "../errors.js";
import { layersOf } from "./sql/driver-errors.js";

/** A temporary reason why a gate is not armed. `unreachable` covers an HTTP gate and a database that is down or silent. */
export type Obstacle = "undrained" | "unreachable" | "full-pool";

/** Why a gate has not answered in time. */
export interface Silence {
  readonly obstacle: Obstacle;
  readonly message: string;
}

/** It is registered, because a bundler can give the gate and the client different copies of this package. */
const obstacleKey = Symbol.for("holdfast-client.obstacle");

/** The codes of a database that is unreachable, restarting or out of connections. */
const outageCodes = [
  /^E(CONN(REFUSED|RESET|ABORTED)|PIPE|TIMEDOUT|(HOST|NET)(UNREACH|DOWN)|NOTFOUND|AI_AGAIN)$/, // Node.js
  /^(57P0[123]|53300|0800[0136])$/, // PostgreSQL
  /^(CONNECTION_CLOSED|CONNECT_TIMEOUT)$/, // postgres.js
  /^(ER_(CON_COUNT_ERROR|TOO_MANY_USER_CONNECTIONS|SERVER_SHUTDOWN)|PROTOCOL_CONNECTION_LOST)$/, // mysql2
  /^(P10(01|02|17)|DatabaseNotReachable|ConnectionClosed|SocketTimeout|TooManyConnections)$/, // Prisma
];
/** The properties in which those libraries put them. */
const codeProperties = ["code", "originalCode", "errorCode", "kind"];

/** Records the obstacle that has caused an error, and returns the error. */
export function causedBy<E>(obstacle: Obstacle, error: E): E {
  Reflect.defineProperty(Object(error) as object, obstacleKey, { value: obstacle, configurable: true });
  return error;
}

/** Returns the obstacle behind an error of any gate's `arm`, or nothing if another attempt would not help. */
export function obstacleOf(error: unknown): Obstacle | undefined {
  if (error instanceof RefusedError) return error.kind === "undrained" ? "undrained" : undefined;
  const recorded = Reflect.get(Object(error) as object, obstacleKey) as Obstacle | undefined;
  if (recorded) return recorded;
  return layersOf(error instanceof UnavailableError ? error.cause : error).some(isOutage) ? "unreachable" : undefined;
}

function isOutage(error: object): boolean {
  const codes = codeProperties.map((name) => stringProperty(error, name) ?? "");
  const message = stringProperty(error, "originalMessage") ?? stringProperty(error, "message") ?? "";
  // PgBouncer has one code for all of its errors.
  if (codes.includes("08P01")) return !isPoolerRefusal(message);
  // A server that has stopped removes its Unix socket.
  if (codes.includes("ENOENT")) return stringProperty(error, "syscall") === "connect";
  // pg has no code for a closed connection, which is how a TCP proxy reports that its server is down.
  if (message === "Connection terminated unexpectedly") return true;
  return codes.some((code) => outageCodes.some((pattern) => pattern.test(code)));
}
