// Lets a job that may wait outlast an outage of its gate's database.
import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { BusyError, UnavailableError, messageOf, stringProperty } from "../errors.js";
import type { Plan } from "../options.js";
import { backoffMs, sleep } from "../timers.js";
import { warn } from "../warning.js";
import { layersOf } from "./sql/driver-errors.js";

const maxPauseMs = 2000;
/** Makes the first pause about a quarter of a second. */
const initialFailures = 5;

/** The codes of a database that is unreachable, restarting or out of connections. */
const outageCodes = [
  /^E(CONNREFUSED|CONNRESET|TIMEDOUT|HOSTUNREACH|NETUNREACH|NOTFOUND|AI_AGAIN)$/, // Node.js
  /^(57P0[123]|53300)$/, // PostgreSQL
  /^(ER_CON_COUNT_ERROR|ER_SERVER_SHUTDOWN|PROTOCOL_CONNECTION_LOST)$/, // mysql2
  /^P100[12]$/, // Prisma
];

function isOutage(error: unknown): boolean {
  const codes = layersOf(error instanceof UnavailableError ? error.cause : error).map((layer) => stringProperty(layer, "code") ?? "");
  return codes.some((code) => outageCodes.some((pattern) => pattern.test(code)));
}

/** The attempts to start one job. Between them the lock and the key are free, because another replica may reach the database. */
export class Starts {
  readonly #deadline: number;
  #failures = 0;
  #outage: unknown;

  constructor(
    private readonly first: Plan,
    private readonly closed: Cancellation,
  ) {
    this.#deadline = monotonicMs() + first.waitMs;
  }

  /**
   * Pauses after a failure to start, and returns the next attempt. It returns `undefined` if the error is final.
   * If the wait ends behind a holder, it throws the outage: that holder is probably failing in the same way, so this is no skip.
   */
  async after(error: unknown): Promise<Plan | undefined> {
    if (this.#failures > 0 && error instanceof BusyError) throw this.#outage;
    const { wants, signal } = this.first;
    const leftMs = (): number => Math.max(Math.round(this.#deadline - monotonicMs()), 0);
    // A wait without a limit is the default, and must not hide a wrong address.
    if (leftMs() === 0 || leftMs() === Infinity || !wants[0]?.gates.length || !isOutage(error)) return undefined;
    this.#outage = error;
    if (this.#failures++ === 0) {
      warn(`a gate of lock ${JSON.stringify(wants[0].terms.lock)} cannot be armed: ${messageOf(error)}; trying again until waitMs is over`);
    }
    const stopped = new Cancellation();
    const cleanups = [this.closed, ...(signal ? [Cancellation.of(signal)] : [])].map((cause) => stopped.follow(cause));
    try {
      await sleep(Math.min(backoffMs(initialFailures + this.#failures, maxPauseMs), leftMs()), stopped);
    } finally {
      for (const cleanup of cleanups) cleanup();
    }
    return { ...this.first, waitMs: leftMs() };
  }
}
