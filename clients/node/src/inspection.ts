import type { Holder } from "./errors.js";
import type { LockMessage } from "./rpc/messages.js";

/** A current holder of a lock. */
export interface CurrentHolder extends Holder {
  /** Its fencing token. */
  readonly token: string;
  /** The number in that token. `JSON.stringify` writes it as a string. */
  readonly tokenNumber: bigint;
  readonly shared: boolean;
  readonly heldMs: number;
}

/** The state of a lock. It may have changed since, so use it for routing and display, never as permission to write. */
export interface LockState {
  readonly lock: string;
  /** Empty if the lock is free. */
  readonly holders: readonly CurrentHolder[];
  /** The published value as UTF-8 text, if there is one. */
  readonly value: string | undefined;
  readonly valueBytes: Uint8Array | undefined;
  /** The length of the queue. */
  readonly waiters: number;
  /** How long a period or lock-delay keeps the lock closed, or 0. */
  readonly opensInMs: number;
}

/** Returns the number with which a token begins. */
export function tokenNumberOf(token: string): bigint {
  return BigInt(token.slice(0, token.indexOf("@")));
}

/** Converts the service's description of a lock. */
export function lockStateOf(lock: string, message: LockMessage): LockState {
  const holders = (message.holders ?? []).map(({ label = "", host = "", token, shared = false, heldMs = 0 }) => {
    const holder = { label, host, token, tokenNumber: tokenNumberOf(token), shared, heldMs: Number(heldMs) };
    // JSON has no bigint. The method is not enumerable, so the holder can still be compared and cloned.
    return Object.defineProperty(holder, "toJSON", { value: () => ({ ...holder, tokenNumber: String(holder.tokenNumber) }) });
  });
  const valueBytes = message.value === undefined ? undefined : Buffer.from(message.value, "base64");
  return { lock, holders, value: valueBytes?.toString(), valueBytes, waiters: message.waiters ?? 0, opensInMs: Number(message.opensInMs ?? 0) };
}
