import { RefusedError } from "../errors.js";
import { type Fenced, tokenOf } from "./gate.js";

/** A token as text that a document store can compare. Exactly the older values of its domain, slot and lock lie between `low` and `high`. */
export interface Stamp {
  readonly low: string;
  readonly high: string;
  /** What the holder stores in a document, and requires in every write. */
  readonly value: string;
}

const tokenParts = /^(?<number>\d+)@(?!0{32})(?<domain>\w+)\.(?<incarnation>\w+)\.(?<mode>.)(?<slot>0|[1-9]\d*)(?<expired>e?)\.(?<escapedLock>.+)$/;
type TokenParts = Record<"number" | "domain" | "incarnation" | "mode" | "slot" | "expired" | "escapedLock", string>;

/** Enough for 63 bits, so that text order is numeric order. */
const numberDigits = 19;

/**
 * Returns the stamp of a grant or token, for the recipes in docs/gates/document-stores.md.
 *
 * @throws `RefusedError` for a malformed, shared, revocation or expired token.
 */
export function stamp(fenced: Fenced): Stamp {
  const { token, lock } = tokenOf(fenced);
  const refuse = (kind: string): RefusedError => new RefusedError(kind, `${kind} tokens have no stamp: want the token of an exclusive grant`, { lock });
  const parts = tokenParts.exec(token)?.groups as TokenParts | undefined;
  if (!parts || !couldBeIssued(parts, lock)) throw refuse("malformed");
  if (parts.mode === "s") throw refuse("shared");
  if (parts.mode === "r") throw refuse("revocation");
  if (parts.expired) throw refuse("expired");
  const low = `${parts.domain}.${parts.slot}.${parts.escapedLock}@`;
  const high = low + parts.number.padStart(numberDigits, "0");
  return { low, high, value: `${high}.${parts.incarnation}` };
}

/** No server checks a stamp, and one with another spelling of the lock would shut its real holders out. */
function couldBeIssued({ number, slot, escapedLock }: TokenParts, lock: string): boolean {
  const canonical = lock.replace(/[^\w.~/-]+/g, (text) => Buffer.from(text).toString("hex").toUpperCase().replace(/../g, "%$&"));
  const isLockName = escapedLock === canonical && Buffer.byteLength(lock) <= 512 && !/\p{Cc}/u.test(lock);
  return isLockName && BigInt(number) < 2n ** 63n && Number(slot) < 2 ** 32;
}
