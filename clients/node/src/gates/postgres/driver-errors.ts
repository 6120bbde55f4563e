import { OutcomeUnknownError, RefusedError, messageOf, stringProperty } from "../../errors.js";
import { layersOf, refusalKinds } from "../sql/driver-errors.js";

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

/** Translates a driver's or ORM's error, if it is a refusal. */
export function asRefusal(cause: unknown, lock: string | undefined): RefusedError | undefined {
  const kind = refusalKinds.get(sqlState(cause));
  return kind === undefined ? undefined : new RefusedError(kind, driverMessage(cause), { lock, cause });
}
