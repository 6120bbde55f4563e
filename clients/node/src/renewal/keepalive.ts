import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { RotatingCredentials } from "../config/credentials.js";
import { messageOf } from "../errors.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import { HttpClient } from "../rpc/http.js";
import { type ServerKnowledge, Servers } from "../rpc/servers.js";
import { AdaptiveTimeout } from "../rpc/timeout.js";
import { backoffMs, sleep } from "../timers.js";
import type { Renewed, Report } from "../transport.js";
import type { Assignment } from "./protocol.js";
import { Turns } from "./turns.js";

const turns = new Turns();

/** The client's thread, as the worker sees it. */
export interface Owner {
  /** Returns a time that its lease clock has certainly reached. */
  clockMs(): number;
  ping(): void;
  report(report: Report): void;
}

/** Renews one session on a connection of its own. It runs in the worker. */
export class KeepaliveLoop {
  readonly #assignment: Assignment;
  readonly #owner: Owner;
  readonly #http: HttpClient;
  readonly #servers: Servers;
  readonly #timeout: AdaptiveTimeout;
  readonly #stopped = new Cancellation();
  #renewedAt: number;
  #failures = 0;
  /** When the unanswered ping was sent, if there is one. */
  #pingedAt: number | undefined;

  constructor(assignment: Assignment, owner: Owner) {
    const { timing } = assignment;
    this.#assignment = assignment;
    this.#owner = owner;
    this.#renewedAt = assignment.renewedAt;
    // The client's thread reads the same files, and warns about them.
    this.#http = new HttpClient(new RotatingCredentials(assignment.credentials, () => {}), timing);
    this.#servers = new Servers(this.#http, timing, assignment.servers);
    if (assignment.credentials.credentials.ca) {
      // No caller waits for a keepalive, so a slow handshake is not worth a second one so soon.
      this.#servers.headStartMs = Math.max(this.#servers.headStartMs, timing.ttlMs / 10);
    }
    // A lease has time for three attempts even at the longest timeout.
    this.#timeout = new AdaptiveTimeout(timing, timing.ttlMs / 5);
  }

  /** Runs until the session is lost or `stop` is called. */
  async run(): Promise<void> {
    try {
      for (;;) {
        await sleep(this.#pauseMs(), this.#stopped);
        await this.#stopped.race(turns.wait(this.#renewedAt + this.#assignment.timing.ttlMs));
        const report = await this.#renew();
        this.#failures = report.type === "renewed" ? 0 : this.#failures + 1;
        this.#owner.report(report);
        if (report.type === "expired" || report.type === "ended") return;
      }
    } catch (error) {
      if (!this.#stopped.cancelled) throw error;
    } finally {
      this.#servers.close();
      this.#http.closeIdle();
    }
  }

  learn(knowledge: ServerKnowledge): void {
    this.#servers.learn(knowledge);
  }

  stop(): void {
    this.#stopped.cancel();
  }

  pong(): void {
    this.#pingedAt = undefined;
  }

  #elapsedMs(): number {
    return this.#owner.clockMs() - this.#renewedAt;
  }

  #pauseMs(): number {
    const { intervalMs, maxBackoffMs } = this.#assignment.timing;
    return this.#failures > 0 ? backoffMs(this.#failures, maxBackoffMs) : Math.min(intervalMs - this.#elapsedMs(), intervalMs);
  }

  #expired(): boolean {
    const { ttlMs, marginMs } = this.#assignment.timing;
    return this.#elapsedMs() >= ttlMs - marginMs;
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
    if (this.#ownerStalled()) return { type: "stalled" };
    try {
      const renewed = await this.#send();
      if (this.#expired()) return { type: "expired" }; // A late answer revives nothing.
      this.#renewedAt = renewed.sentAt;
      return renewed;
    } catch (error) {
      this.#stopped.throwIfCancelled();
      if (this.#expired()) return { type: "expired" };
      if (failedAs(error, "restored")) return { type: "ended", detail: error.message };
      return failedAs(error, "session-lost") ? { type: "ended" } : { type: "failed", message: messageOf(error) };
    }
  }

  async #send(): Promise<Renewed> {
    const { session } = this.#assignment;
    const endpoint = await this.#servers.find(this.#stopped).catch((error: unknown) => {
      throw this.#servers.isSuperseded() ? new CallError("restored", "the service was restored from a backup") : error;
    });
    const sentAt = this.#owner.clockMs();
    try {
      const { revoked = [], contended = [] } = await this.#timeout.apply((timeoutMs) =>
        this.#http.call("KeepAlive", { session }, this.#servers.attempt(endpoint, timeoutMs, this.#stopped)),
      );
      this.#servers.served();
      return { type: "renewed", sentAt, revoked, contended };
    } catch (error) {
      this.#servers.leave(endpoint, error);
      throw error;
    }
  }
}
