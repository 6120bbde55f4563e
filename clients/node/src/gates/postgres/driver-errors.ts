import { OutcomeUnknownError, RefusedError, messageOf, stringProperty } from "../../errors.js";

const refusalKinds = new Map([
  ["ZHF01", "stale"],
  ["ZHF10", "malformed"],
  ["ZHF11", "malformed"],
  ["ZHF12", "domain"],
  ["ZHF13", "lock"],
  ["ZHF14", "slot"],
  ["ZHF15", "stale"],
  ["ZHF16", "fork"],
  ["ZHF17", "shared"],
  ["ZHF18", "revocation"],
  ["ZHF19", "unarmed"],
  ["ZHF20", "bad-record"],
  ["ZHF21", "expired"],
  ["ZHF22", "template"],
]);

/** An earlier statement has failed. */
export const abortedState = "25P02";
export const idleTimeoutState = "25P03";
export const staleState = "ZHF15";
/** The statement ran in another transaction than the gate's. */
export const otherTransactionState = "ZHF04";
/** A conflict or lock timeout. When arming, it means that an older commit has not finished. */
export const conflictStates = /^(40001|40P01|55P03)$/;

/** Five characters, but neither a system error such as EPIPE nor one of Prisma's codes such as P2010. */
const stateFormat = /^(?!E|P[1-9])[0-9A-Z]{5}$/;
const disconnectStates = /^(08|25P0[34]|57P0)/;
const disconnectCodes = /^(ECONNRESET|EPIPE|ETIMEDOUT|CONNECTION_(CLOSED|ENDED|DESTROYED)|P1017)$/;
/** `pg` and TypeORM give these errors no code. */
const disconnectMessages = /(Connection terminated( unexpectedly)?|is not queryable|^ConnectionClosed)$|^[\w ]*[Qq]uery runner (was )?already released/;
/** Errors can refer to each other in a cycle. */
const maxDepth = 8;

/** Returns an error and the errors that ORMs have wrapped in it, outermost first. */
function layersOf(error: unknown): object[] {
  const layers: object[] = [];
  while (typeof error === "object" && error !== null && layers.length < maxDepth) {
    layers.push(error);
    const { original, driverError, meta, driverAdapterError, cause, name } = error as Record<string, unknown>;
    // Drizzle and Prisma use `cause`. So do applications, whose errors must stay their own.
    const wrapsCause = "params" in error || name === "DriverAdapterError";
    error = wrapsCause ? cause : (original ?? driverError ?? driverAdapterError ?? meta);
  }
  return layers;
}

/** Returns what the server reported, whichever library has wrapped it. */
function serverErrorOf(error: unknown): { state: string; message: string } | undefined {
  for (const layer of layersOf(error).reverse()) {
    const state = stringProperty(layer, "originalCode") ?? stringProperty(layer, "code") ?? "";
    if (stateFormat.test(state)) return { state, message: stringProperty(layer, "originalMessage") ?? messageOf(layer) };
  }
  return undefined;
}

/** Returns the SQLSTATE of an error, or "" if the server did not send it. */
export function sqlState(error: unknown): string {
  return serverErrorOf(error)?.state ?? "";
}

/** Returns the driver's message, without the statement that an ORM adds to it. */
export function driverMessage(error: unknown): string {
  return serverErrorOf(error)?.message ?? messageOf(layersOf(error).findLast((layer) => "message" in layer) ?? error);
}

/** Reports whether an error is of the kind that a closed connection causes. */
export function isDisconnect(error: unknown): boolean {
  const state = sqlState(error);
  if (state !== "") return disconnectStates.test(state);
  // Only the driver's own message counts, because an ORM's may quote the application's data.
  return disconnectMessages.test(driverMessage(error)) || layersOf(error).some((layer) => disconnectCodes.test(stringProperty(layer, "code") ?? ""));
}

/** Reports whether `pg` gave up on a statement after its `query_timeout`. The statement may still succeed. */
export function isClientTimeout(error: unknown): boolean {
  return sqlState(error) === "" && driverMessage(error).endsWith("Query read timeout");
}

export function unreplicatedError(lock: string | undefined, cause?: unknown): OutcomeUnknownError {
  return new OutcomeUnknownError("committed on the primary, but the synchronous standbys have not confirmed it", { lock, cause });
}

/** Reports whether a notice of `pg` says that a commit stopped waiting for its standbys. Unlike the message, the routine is never translated. */
export function isUnreplicatedNotice(notice: unknown): boolean {
  return stringProperty(notice, "routine") === "SyncRepWaitForLSN";
}

/**
 * Repeats an attempt that failed like a closed connection, twice at most. A pool may hand out a dead
 * connection, and postgres.js 3 gives a closed connection's error to the first statement on its successor.
 */
export async function retryDisconnects<T>(attempt: () => PromiseLike<T>, isSafe = (): boolean => true): Promise<T> {
  for (let retries = 0; ; retries++) {
    try {
      return await attempt();
    } catch (error) {
      if (retries === 2 || !isDisconnect(error) || !isSafe()) throw error;
    }
  }
}

/** Translates a driver's or ORM's error, if it is a refusal. */
export function asRefusal(cause: unknown, lock: string | undefined): RefusedError | undefined {
  const kind = refusalKinds.get(sqlState(cause));
  return kind === undefined ? undefined : new RefusedError(kind, driverMessage(cause), { lock, cause });
}

/** Returns the gate's refusal that an error is or was caused by, whichever driver or ORM has wrapped it. */
export function refusalOf(error: unknown): RefusedError | undefined {
  for (let depth = 0; depth < maxDepth && typeof error === "object" && error !== null; depth++) {
    const refusal = layersOf(error).find((layer) => layer instanceof RefusedError) ?? asRefusal(error, undefined);
    if (refusal) return refusal;
    error = (error as Error).cause;
  }
  return undefined;
}
