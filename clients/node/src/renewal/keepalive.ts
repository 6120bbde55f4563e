import { Cancellation } from "../cancellation.js";
import { type Instant, elapsedMs, monotonicMs, now } from "../clock.js";
import { RotatingCredentials } from "../config/credentials.js";
import { messageOf } from "../errors.js";
import { failedAs } from "../rpc/call-error.js";
import { Transport } from "../rpc/transport.js";
import { backoffMs, sleep } from "../timers.js";
import type { Assignment, Report } from "./protocol.js";

/** The client's thread, as the worker sees it. */
export interface Owner {
  ping(): void;
  report(report: Report): void;
}

/** Renews one session on a connection of its own. It runs in the worker. */
export class KeepaliveLoop {
  readonly #assignment: Assignment;
  readonly #owner: Owner;
  readonly #transport: Transport;
  readonly #stopped = new Cancellation();
  #renewedAt: Instant;
  #server: number;
  #failures = 0;
  /** When the unanswered ping was sent, if there is one. */
  #pingedAt: number | undefined;

  constructor(assignment: Assignment, owner: Owner) {
    this.#assignment = assignment;
    this.#owner = owner;
    this.#renewedAt = assignment.renewedAt;
    this.#server = assignment.server;
    // The client's thread reads the same files, and warns about them.
    this.#transport = new Transport(assignment.addresses, new RotatingCredentials(assignment.credentials, () => {}));
  }

  /** Runs until the session is lost or `stop` is called. */
  async run(): Promise<void> {
    try {
      for (;;) {
        await sleep(this.#pauseMs(), this.#stopped);
        const report = await this.#renew();
        this.#owner.report(report);
        if (report.type === "expired" || report.type === "ended") return;
      }
    } catch (error) {
      if (!this.#stopped.cancelled) throw error;
    } finally {
      this.#transport.closeIdle();
    }
  }

  stop(): void {
    this.#stopped.cancel();
  }

  pong(): void {
    this.#pingedAt = undefined;
  }

  #pauseMs(): number {
    const { intervalMs, maxBackoffMs } = this.#assignment.timing;
    return this.#failures > 0 ? backoffMs(this.#failures, maxBackoffMs) : intervalMs - elapsedMs(this.#renewedAt);
  }

  #expired(): boolean {
    const { ttlMs, marginMs } = this.#assignment.timing;
    return elapsedMs(this.#renewedAt) >= ttlMs - marginMs;
  }

  /** Pings the client's event loop, and reports whether it has been blocked for too long. */
  #ownerStalled(): boolean {
    if (this.#pingedAt !== undefined) return monotonicMs() - this.#pingedAt > this.#assignment.timing.maxStallMs;
    this.#pingedAt = monotonicMs();
    this.#owner.ping();
    return false;
  }

  async #renew(): Promise<Report> {
    if (this.#expired()) return { type: "expired" };
    if (this.#ownerStalled()) {
      this.#failures++;
      return { type: "stalled" };
    }
    const { session, timing, addresses } = this.#assignment;
    const server = this.#server;
    const sentAt = now();
    try {
      const attempt = { server, timeoutMs: timing.intervalMs, cancellation: this.#stopped };
      const { revoked = [], contended = [] } = await this.#transport.send("KeepAlive", { session }, attempt);
      if (this.#expired()) return { type: "expired" }; // A late answer revives nothing.
      const afterFailure = this.#failures > 0;
      this.#renewedAt = sentAt;
      this.#failures = 0;
      return { type: "renewed", sentAt, revoked, contended, server, afterFailure };
    } catch (error) {
      this.#stopped.throwIfCancelled();
      if (this.#expired()) return { type: "expired" };
      if (failedAs(error, "session-lost")) return { type: "ended" };
      this.#failures++;
      this.#server = (server + 1) % addresses.length;
      return { type: "failed", message: messageOf(error) };
    }
  }
}
