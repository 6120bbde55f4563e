import { createHash, randomBytes } from "node:crypto";
import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import type { EngineSettings, Timing } from "../config/settings.js";
import { engineRenewer } from "../renewal/renewer.js";
import { CallError, failedAs } from "../rpc/call-error.js";
import { backoffMs, sleep } from "../timers.js";
import { warn } from "../warning.js";
import { finalError, isRetried } from "./errors.js";
import { firstUseSql } from "./install.js";
import { passwordIdOf } from "./password.js";
import type { Answer, Answers, Statement, Target } from "./protocol.js";

/** How long a call without a session may keep failing. */
const openPatienceMs = 5000;
const warningIntervalMs = 60_000;
/** All clients of this thread have one channel, so that they can share a connection. */
let sharedChannel: string | undefined;

interface RetryOptions {
  /** A call of a session may fail for a whole TTL. */
  readonly hasSession?: boolean;
  /** Whether a caller is waiting for a lock, and should learn why it is late. */
  readonly warns?: boolean;
}

/** Has the worker run a client's queries, repeats them, and installs the engine. */
export class Queries {
  /** Where the database announces grants. */
  readonly channel = (sharedChannel ??= `holdfast_${randomBytes(16).toString("hex")}`);
  readonly #closed = new Cancellation();
  readonly #target: Target | undefined;
  /** The calls of a burst share an installation, because its script is large. */
  #installation: Promise<unknown> | undefined;
  /** Whether a read has found the engine. */
  #isInstalled = false;
  #warnedAt = -Infinity;

  constructor(
    private readonly engine: EngineSettings,
    readonly timing: Timing,
  ) {
    const { address, password } = engine;
    if (!address) return;
    const settings = { address, passwordId: password && passwordIdOf(password), timing, channel: this.channel };
    this.#target = { ...settings, id: createHash("sha256").update(JSON.stringify(settings)).digest("hex") };
  }

  get target(): Target {
    if (!this.#target) throw new CallError("invalid", "engine is empty or undefined: want postgres://user@host/database");
    return this.#target;
  }

  /** The application's schema, if the address names it. */
  get schema(): string {
    return this.engine.address?.origin ?? "";
  }

  /** Makes one attempt. A statement that is cancelled may still take effect. */
  async run<Q extends keyof Answers>(query: Q, args: Statement["args"], cancellation: Cancellation): Promise<Answer<Q>> {
    cancellation.throwIfCancelled();
    this.#closed.throwIfCancelled();
    try {
      return (await engineRenewer.query(this.target, { query, args }, cancellation)) as Answer<Q>;
    } catch (error) {
      if (failedAs(error, "missing")) this.#isInstalled = false;
      throw error;
    }
  }

  /** Reports whether there is an engine to read. It refuses a used one of 0.15.0, whose locks would seem absent. */
  async isReadable(cancellation: Cancellation): Promise<boolean> {
    if (this.#isInstalled) return true;
    let answer = await this.run("presence", {}, cancellation);
    if (answer.presence === "old") answer = await this.run("checked presence", {}, cancellation);
    this.#isInstalled = answer.presence === "installed";
    return this.#isInstalled;
  }

  /** Makes one attempt to install or upgrade the whole engine. It fails at once if another installer has its turn. */
  async install(cancellation: Cancellation): Promise<void> {
    cancellation.throwIfCancelled();
    this.#installation ??= this.run("install", { script: firstUseSql() }, this.#closed).finally(() => (this.#installation = undefined));
    await cancellation.race(this.#installation);
  }

  /** Repeats `attempt` while it fails in a way that a retry may fix. */
  async retry<T>(attempt: (isFirst: boolean) => Promise<T>, cancellation: Cancellation, { hasSession = false, warns }: RetryOptions = {}): Promise<T> {
    const deadline = monotonicMs() + (hasSession ? this.timing.ttlMs : openPatienceMs);
    for (let failures = 1; ; failures++) {
      try {
        return await attempt(failures === 1);
      } catch (error) {
        if (!(error instanceof CallError)) throw error;
        // The time may have passed in a blocked event loop, and one failure may be only a stale connection.
        const isRepeated = failures > 1;
        if (!isRetried(error, hasSession) || (isRepeated && monotonicMs() > deadline)) throw finalError(error);
        if (warns && isRepeated) this.#warn(error);
      }
      await sleep(backoffMs(failures, this.timing.maxBackoffMs), cancellation, { ref: false });
    }
  }

  /** Keeps late retries from starting the worker again. */
  async close(): Promise<void> {
    this.#closed.cancel(new CallError("invalid", "the client is closed"));
    await this.#installation?.catch(() => {});
  }

  #warn({ message }: CallError): void {
    if (monotonicMs() - this.#warnedAt < warningIntervalMs) return;
    this.#warnedAt = monotonicMs();
    warn(`${message}; trying again`);
  }
}
