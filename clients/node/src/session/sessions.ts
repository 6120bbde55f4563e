import { Cancellation } from "../cancellation.js";
import type { Settings } from "../config/settings.js";
import { failedAs } from "../rpc/call-error.js";
import type { LockMessage } from "../rpc/messages.js";
import { startTimeout } from "../timers.js";
import type { Transport } from "../transport.js";
import type { Holding } from "./holding.js";
import { Session } from "./session.js";

/** How long an unreachable service may delay the exit of the process. */
const exitWaitMs = 1000;
/** How long a read for an error message is kept up. */
const peekMs = 2000;

/** The sessions of all clients that must be ended before the process exits. */
const endAtExit = new Set<Session>();

function onBeforeExit(): void {
  for (const session of endAtExit) {
    forgetAtExit(session);
    // A callback that has ignored close() could go on while the session is being ended, so its locks must expire.
    if (session.draining && session.hasRunningCallback) continue;
    session.remainingMs(); // A lease that has run out is a loss, and is logged. The end of the program is none.
    for (const holding of session.holdings) holding.reported = true;
    void session.close(exitWaitMs);
  }
}

function forgetAtExit(session: Session): void {
  endAtExit.delete(session);
  if (endAtExit.size === 0) process.off("beforeExit", onBeforeExit);
}

/** Opens a client's session on demand, and replaces it after it has ended. */
export class Sessions {
  /** How many requests of the client wait in a queue. */
  waits = 0;
  /** Whether a request has had an open session, so that the address is right. */
  hasReachedService = false;
  readonly #unfinished = new Set<Session>();
  readonly #peeks = new Map<string, Promise<LockMessage | undefined>>();
  #current: Session | undefined;

  constructor(
    readonly transport: Transport,
    readonly settings: Settings,
    /** All of the client's, by their TTL. */
    private readonly peers: ReadonlyMap<number, Sessions>,
  ) {}

  /** Returns a session that is being opened, or whose lease is valid. */
  current(): Session {
    // If this ends the session, its waiting callers open the next one.
    this.#current?.remainingMs();
    if (this.#current && !this.#current.ended.cancelled) return this.#current;
    const session = new Session(this.transport, this.settings.timing, () => this.#clientHoldings());
    this.#unfinished.add(session);
    if (endAtExit.size === 0) process.on("beforeExit", onBeforeExit);
    endAtExit.add(session);
    void session.finished.then(() => {
      this.#unfinished.delete(session);
      forgetAtExit(session);
    });
    return (this.#current = session);
  }

  *#clientHoldings(): Iterable<Holding> {
    for (const peer of this.peers.values()) yield* peer.#current?.holdings ?? [];
  }

  /** Reads a lock. That needs no session. */
  async read(lock: string, cancellation: Cancellation): Promise<LockMessage> {
    try {
      return (await this.transport.call("GetLock", { lock, queueLimit: 1 }, cancellation)).lock ?? {};
    } catch (error) {
      if (failedAs(error, "not-found")) return {};
      throw error;
    }
  }

  /** Reads a lock for callers whose wait has ended, who share one call. It returns nothing if that fails. */
  peek(lock: string): Promise<LockMessage | undefined> {
    const pending = this.#peeks.get(lock);
    if (pending) return pending;
    const cancellation = new Cancellation();
    const stopTimeout = startTimeout(peekMs, () => cancellation.cancel());
    const peek = this.read(lock, cancellation)
      .catch(() => undefined)
      .finally(() => {
        stopTimeout();
        this.#peeks.delete(lock);
      });
    this.#peeks.set(lock, peek);
    return peek;
  }

  /** Reports whether a grant belongs to this client. */
  owns(holding: Holding): boolean {
    return holding.session.transport === this.transport;
  }

  /** Ends the chosen grants for their holders, because the client is being closed. The locks stay held. */
  markClosing(graceMs: number, chosen: (holding: Holding) => boolean): void {
    if (!this.#current) return;
    this.#current.draining = true;
    for (const holding of this.#current.holdings) {
      if (!chosen(holding)) continue;
      // Closing has a warning of its own for the locks that it keeps.
      if (graceMs > 0 && holding.inUse) holding.reported = true;
      holding.markEnded({ reason: "closed" });
    }
  }

  /** Tells the holders, after `markClosing`. */
  announceClosing(): void {
    for (const holding of this.#current?.holdings ?? []) {
      if (holding.lost) holding.notify();
    }
  }

  get holdingsInUse(): Holding[] {
    return this.#current?.holdingsInUse ?? [];
  }

  /** Resolves when no grant of the closed client is in use any more. */
  async keepForWork(): Promise<void> {
    await this.#current?.keepForWork();
  }

  /** Frees the grants that were garbage-collected, and leaves the session open for the others. */
  async releaseDropped(): Promise<void> {
    await this.#current?.releaseDropped(this.settings.timing.releaseWaitMs);
  }

  async close(): Promise<void> {
    await Promise.all(Array.from(this.#unfinished, (session) => session.close(this.settings.timing.releaseWaitMs)));
    await this.transport.close();
  }
}
