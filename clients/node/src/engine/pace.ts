// Decides when a waiter behind a pooler polls. There, a granted lock is idle until its waiter polls, so a waiter polls early if its
// grant is near. A wrong estimate only changes when the grant is noticed. clients/conformance/testdata/poll-pauses.json has the cases.

/** The regular pause between polls behind a pooler, where no notification arrives. */
export const quickPollMs = 100;
/** Limits the polls of all first waiters together to 500 a second, and likewise those of the later ones. */
export const minPauseForEachMs = 2;
/** From this pace on, no poll comes early. A longer grant counts as this long, so that one long hold does not slow down the grants after it. */
const slowPaceMs = 2 * quickPollMs;
/** The number of grants that the earlier pace counts as. */
const paceWeight = 3;
/** The longest time between two answers in which the lock is taken to have had waiters. The time without any says nothing about its holds. */
const maxGapMs = 1000;
/** A larger step of the holder's ticket does not count. */
const maxGrants = 2 ** 20;
/** These limit the pause of a waiter that is far back. */
const restPerPlaceMs = 25;
const maxRestMs = 0.75 * maxGapMs;

/** What an answer says about a lock. */
export interface Sighting {
  /** The holder's. Tickets count a lock's requests since it was last idle. */
  readonly ticket: bigint;
  readonly grantedAt: number;
  readonly answeredAt: number;
  /** Those of all clients. */
  readonly waiters: number;
}

/** What waiters have seen of a lock. */
export interface Pace extends Sighting {
  /** From one grant to the next. It is 0 until the lock has changed hands. */
  readonly averageMs: number;
}

export function paceAfter(pace: Pace | undefined, seen: Sighting): Pace {
  if (!pace) return { ...seen, averageMs: 0 };
  const grants = Number(seen.ticket - pace.ticket);
  if (grants === 0) return { ...pace, ...seen, grantedAt: pace.grantedAt };
  if (grants < 0 || grants > maxGrants || seen.answeredAt - pace.answeredAt > maxGapMs) return { ...pace, ...seen };
  const tookMs = Math.min(Math.max(seen.grantedAt - pace.grantedAt, 1), grants * slowPaceMs);
  const weight = pace.averageMs > 0 ? paceWeight : 0;
  return { ...seen, averageMs: (weight * pace.averageMs + tookMs) / (weight + grants) };
}

/**
 * Returns half of the expected wait, and at most `quickPollMs`. `ticket` is the waiter's own,
 * and `locks` is how many locks are awaited.
 */
export function pollPauseMs(pace: Pace, ticket: bigint, locks: number): number {
  const { grantedAt, answeredAt, waiters, averageMs } = pace;
  if (averageMs === 0) return quickPollMs;
  let place = Number(ticket - pace.ticket);
  if (place < 0 || place > waiters) place = waiters; // The tickets have begun again, or waiters have left.
  // A long hold says nothing about the later ones. Its holder may not have noticed the grant yet.
  const waitMs = Math.max(averageMs, answeredAt - grantedAt) + Math.max(place - 1, 0) * averageMs;
  return Math.min(Math.max(waitMs / 2, locks * minPauseForEachMs), quickPollMs);
}

/**
 * Returns how long a waiter need not poll, because others are ahead of it. That is at most half of its expected wait.
 * The cases are in poll-rests.json.
 */
export function restMs({ grantedAt, answeredAt, averageMs }: Pace, ahead: number): number {
  const waitMs = averageMs > 0 ? ahead * averageMs : answeredAt - grantedAt;
  return Math.min(waitMs / 2, ahead * restPerPlaceMs, maxRestMs);
}
