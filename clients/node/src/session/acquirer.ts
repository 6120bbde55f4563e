import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import type { Settings } from "../config/settings.js";
import { BusyError, InvalidError, LimitError, UnavailableError } from "../errors.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import type { LockTerms } from "../rpc/messages.js";
import { backoffMs, sleep, startTimer, within } from "../timers.js";
import type { Holding } from "./holding.js";
import type { Session } from "./session.js";
import type { Sessions } from "./sessions.js";

/** A shorter wait could end before a free lock is granted, so it begins with a try. */
const shortWaitMs = 100;
/** How long a caller that has given up waits for the confirmation. The cancellation continues afterwards. */
const cancelWaitMs = 1000;
/** How many sessions in a row may be lost right after they were opened. */
const maxQuickLosses = 5;

const timedOut = Symbol("timed out");

/** The time that a call may spend waiting. It starts to run with the first request. */
export class WaitBudget {
  #deadline: number | undefined;

  constructor(readonly totalMs: number) {}

  remainingMs(): number {
    const time = monotonicMs();
    this.#deadline ??= time + this.totalMs;
    return this.#deadline - time;
  }
}

/** Obtains grants, through retries and lost sessions. A failure leaves nothing held or queued. */
export class Acquirer {
  readonly #sessions: Sessions;
  readonly #settings: Settings;
  #waits = 0;

  constructor(sessions: Sessions, settings: Settings) {
    this.#sessions = sessions;
    this.#settings = settings;
  }

  /** Rejects with a public error, or with the reason of the cancellation. */
  async acquire(terms: LockTerms, budget: WaitBudget, cancellation: Cancellation): Promise<Holding> {
    const { intervalMs, maxBackoffMs } = this.#settings.timing;
    for (let quickLosses = 0; ; ) {
      const start = monotonicMs();
      try {
        cancellation.throwIfCancelled();
        const session = this.#sessions.current() ?? (await cancellation.race(this.#sessions.open()));
        return await this.#acquireIn(session, terms, budget, cancellation);
      } catch (error) {
        if (!(error instanceof CallError)) throw error;
        quickLosses = monotonicMs() - start < intervalMs ? quickLosses + 1 : 0;
        if (error.kind !== "session-lost" || quickLosses > maxQuickLosses) throw error.toPublic(terms.lock);
      }
      await sleep(backoffMs(quickLosses, maxBackoffMs), cancellation);
    }
  }

  async #acquireIn(session: Session, terms: LockTerms, budget: WaitBudget, cancellation: Cancellation): Promise<Holding> {
    const { maxWaits } = this.#settings;
    session.pin();
    try {
      for (let tried = false; ; ) {
        const waitMs = budget.remainingMs();
        const queue = waitMs > (tried ? 0 : shortWaitMs) && this.#waits < maxWaits;
        try {
          const holding = await this.#request(session, terms, queue ? budget : undefined, cancellation);
          if (holding) return holding;
        } catch (error) {
          if (queue || !failedAs(error, "busy", "held-by-you", "closed") || budget.remainingMs() <= 0) throw error;
          if (this.#waits >= maxWaits) {
            const message = `lock ${JSON.stringify(terms.lock)} is not free, and ${maxWaits} requests of this client are waiting already`;
            throw new LimitError(`${message}: raise maxWaits, or start fewer at once`, { lock: terms.lock });
          }
          tried = true;
        }
      }
    } finally {
      session.unpin();
    }
  }

  /** Makes one request, which queues if it has a budget. It returns nothing if its grant has ended already. */
  async #request(session: Session, terms: LockTerms, budget: WaitBudget | undefined, caller: Cancellation): Promise<Holding | undefined> {
    caller.throwIfCancelled();
    session.ended.throwIfCancelled();
    const id = session.lanes.take();
    const cancellation = new Cancellation();
    const cleanups = [cancellation.follow(caller), cancellation.follow(session.ended)];
    if (budget) {
      // The service's own timer would die with the connection, and the request would still be granted.
      if (budget.totalMs < Infinity) cleanups.push(startTimer(budget.remainingMs(), () => cancellation.cancel(timedOut)));
      this.#waits++;
      cleanups.push(() => this.#waits--);
    }
    const request = { session: session.ref, request: id, ...terms, waitForever: budget ? (true as const) : undefined };
    const answer = budget ? session.service.wait(request, cancellation) : session.service.call("Acquire", request, { cancellation });

    let response;
    try {
      response = await answer.finally(() => cleanups.forEach((cleanup) => cleanup()));
      // An older leader ignores a key that a newer member forwards to it.
      if (!response.ended && response.grant.onceFor !== terms.onceFor) throw noKeysError(terms.lock);
    } catch (error) {
      if (failedAs(error, "busy", "held-by-you", "closed", "cancelled")) {
        session.lanes.settle(id);
      } else if (failedAs(error, "session-lost")) {
        session.apply({ type: "ended" });
      } else {
        // Even after a refusal, an earlier attempt of this request may be queued or granted.
        const confirmed = await within(cancelWaitMs, session.cancel(id));
        if (budget && error === timedOut) throw timeoutError(terms.lock, budget, confirmed === "answered" ? undefined : session.renewalError);
        if (error instanceof CallError && error.message.includes('unknown field "onceFor"')) throw noKeysError(terms.lock);
      }
      throw error;
    }

    const holding = session.hold(id, terms, response.grant);
    if (!response.ended && holding.remainingMs() > 0) return holding;
    await holding.release("unused");
    return undefined;
  }
}

function noKeysError(lock: string): Error {
  return new InvalidError("onceFor needs cluster version 7: upgrade every member of the service", { lock });
}

function timeoutError(lock: string, budget: WaitBudget, outage: string | undefined): Error {
  const message = `lock ${JSON.stringify(lock)} was not granted within ${budget.totalMs} ms`;
  if (outage === undefined) return new BusyError(message, { lock });
  return new UnavailableError(`${message}, and the Holdfast service is unavailable: ${outage}`, { lock });
}
