/// <reference lib="esnext.disposable" preserve="true" />

import { Client } from "../client.js";
import type { ClientOptions } from "../config/settings.js";
import { InvalidError } from "../errors.js";
import type { HeldLock } from "../grant.js";
import { customTransports } from "../transport.js";
import { checkLockName, invalid, quote } from "../validate.js";
import { MemoryService } from "./memory-service.js";
import { MemoryTransport } from "./memory-transport.js";

/**
 * A lock service in memory, for tests. Its clients are real ones, and contend with each other.
 * Leases never expire by themselves. Periods, delays and waits follow fake timers.
 *
 * @example
 * ```ts
 * const service = new TestService();
 * const job = service.client().withLock("import", (grant) => {
 *   service.lose("import");
 *   grant.check(); // throws LockLostError
 * });
 * ```
 */
export class TestService {
  readonly #service = new MemoryService();

  /** Returns a new client. Addresses and credentials in the options or the environment are ignored. */
  client(options: ClientOptions = {}): Client {
    if (typeof options !== "object" || options === null) throw invalid("the client's options", options, "an object");
    const own = { ...options };
    customTransports.set(own, (settings) => new MemoryTransport(this.#service, settings));
    return new Client(own);
  }

  /**
   * Takes a lock from its holders, as `holdfast lock revoke --now` does. They know of it when this returns.
   *
   * @param lock - A name, or a grant. Shared holders have the same token, and lose the lock together.
   * @throws `InvalidError` if it is not held.
   */
  lose(lock: string | HeldLock): void {
    const name = checkLockName(typeof lock === "string" ? lock : lock?.lock);
    if (!this.#service.revoke(name, typeof lock === "string" ? undefined : lock.token)) {
      throw new InvalidError(`lock ${quote(name)} cannot be lost, because it is not held`, { lock: name });
    }
  }
}
