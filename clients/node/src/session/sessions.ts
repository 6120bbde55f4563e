import { randomBytes } from "node:crypto";
import { Cancellation } from "../cancellation.js";
import type { Settings } from "../config/settings.js";
import { renewer } from "../renewal/renewer.js";
import { Service } from "../rpc/service.js";
import { within } from "../timers.js";
import { Session } from "./session.js";

/** How long an unreachable service may delay the exit of the process. */
const exitWaitMs = 1000;

/** The sessions of all clients that must be ended before the process exits. */
const endAtExit = new Set<Session>();

function onBeforeExit(): void {
  for (const session of endAtExit) {
    forgetAtExit(session);
    void session.close(exitWaitMs);
  }
}

function forgetAtExit(session: Session): void {
  endAtExit.delete(session);
  if (endAtExit.size === 0) process.off("beforeExit", onBeforeExit);
}

/** Opens a client's session on demand, and replaces it after it has ended. */
export class Sessions {
  readonly #settings: Settings;
  readonly #service: Service;
  readonly #unfinished = new Set<Session>();
  readonly #closed = new Cancellation();
  #current: Session | undefined;
  #opening: Promise<Session> | undefined;

  constructor(settings: Settings) {
    this.#settings = settings;
    this.#service = new Service(settings);
  }

  /** Returns the session if it is open and its lease is valid. */
  current(): Session | undefined {
    return this.#current?.remainingMs() ? this.#current : undefined;
  }

  /** Opens a session. Concurrent callers share it. */
  open(): Promise<Session> {
    return (this.#opening ??= this.#open().finally(() => (this.#opening = undefined)));
  }

  async close(): Promise<void> {
    const { releaseWaitMs } = this.#settings.timing;
    // A session that is being opened can be ended only once its ID is known.
    if (this.#opening) await within(exitWaitMs, this.#opening).catch(() => {});
    this.#closed.cancel();
    await Promise.all(Array.from(this.#unfinished, (session) => session.close(releaseWaitMs)));
    this.#service.transport.closeIdle();
  }

  async #open(): Promise<Session> {
    const { timing, label, host } = this.#settings;
    await renewer.start(); // First, so that starting the thread uses up none of the lease.
    const secret = randomBytes(32).toString("hex");
    const { id, sentAt } = await this.#service.open({ secret, ttlMs: timing.ttlMs, label, host }, this.#closed);
    const session = new Session(this.#service, timing, { id, secret }, sentAt);
    this.#current = session;
    this.#unfinished.add(session);
    if (endAtExit.size === 0) process.on("beforeExit", onBeforeExit);
    endAtExit.add(session);
    void session.finished.then(() => {
      this.#unfinished.delete(session);
      forgetAtExit(session);
    });
    return session;
  }
}
