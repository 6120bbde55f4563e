/** How many connections an address may get in quick succession. */
export const budget = 4;

/** All that {@link decide} knows about one address. */
export interface AddressState {
  readonly ttlMs: number;
  /** The time until the budget is full again. */
  readonly debtMs: number;
  /** Whether an open connection is free. */
  readonly kept: boolean;
  /** Whether it leads through a load balancer to a member that cannot serve. */
  readonly refused?: boolean;
  /** The ages of the unanswered attempts, oldest first. */
  readonly attemptsMs?: readonly number[];
  /** Whether the newest uses a connection that has worked before. */
  readonly onKept?: boolean;
  /** If the newest attempt is an unanswered TLS handshake: the age of the newest attempt at each other address of which the same is true. */
  readonly rivalsMs?: readonly number[];
}

/** Returns the time in which the budget gains one connection. */
export function refillMs(ttlMs: number): number {
  return Math.min(1000, ttlMs / 8);
}

/** Returns how long a first attempt must go unanswered before its address gets another. */
export function repeatMs(ttlMs: number, onKept = false): number {
  return Math.min(Math.max(ttlMs / 4, 300), onKept ? 4000 : 2000);
}

/**
 * Returns whether to use the kept connection, or else how long to wait before opening a new one (rule C7 of the protocol).
 * The clients in all languages share the cases in `reconnect.json`.
 */
export function decide(state: AddressState): { reuse: boolean; delayMs: number } {
  const delayMs = Math.max(state.debtMs - (budget - 1) * refillMs(state.ttlMs), repeatDelayMs(state), 0);
  if (state.kept && (!state.refused || delayMs > 0)) return { reuse: true, delayMs: 0 };
  return { reuse: false, delayMs };
}

/** Returns how long the unanswered attempts must still be awaited. */
function repeatDelayMs({ ttlMs, attemptsMs = [], onKept, rivalsMs = [] }: AddressState): number {
  const [oldest, newest] = [attemptsMs[0], attemptsMs.at(-1)];
  if (oldest === undefined || newest === undefined) return 0;
  const repeat = repeatMs(ttlMs, onKept);
  let pause = Math.max(repeat, oldest / 3);
  // Several silent servers are probably all busy, so they share one repeat per pause. The address that has waited longest is first.
  if (rivalsMs.some((age) => age > newest)) pause += repeat;
  return pause - Math.min(newest, ...rivalsMs);
}
