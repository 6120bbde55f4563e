import { randomBytes } from "node:crypto";
import { type Issuer, MemoryLock } from "./memory-lock.js";

/** The locks of a test service, and its counter. */
export class MemoryService implements Issuer {
  readonly #locks = new Map<string, MemoryLock>();
  readonly #domain = randomBytes(16).toString("hex");
  readonly #incarnation = randomBytes(8).toString("hex");
  #lastNumber = 0;
  #lastSession = 0;

  lock(name: string): MemoryLock {
    const lock = this.#locks.get(name) ?? new MemoryLock(name, this);
    this.#locks.set(name, lock);
    return lock;
  }

  nextSessionId(): string {
    return String(++this.#lastSession);
  }

  nextNumber(): string {
    return String(++this.#lastNumber);
  }

  token(number: string, lock: string, shared: boolean, slot: number): string {
    const escaped = encodeURIComponent(lock)
      .replaceAll("%2F", "/")
      .replace(/[!'()*]/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`);
    return `${number}@${this.#domain}.${this.#incarnation}.${shared ? "s" : "x"}${slot}.${escaped}`;
  }

  /** Ends all grants of a lock, or those with one token, and reports whether there were any. */
  revoke(name: string, token: string | undefined): boolean {
    const lock = this.lock(name);
    const holds = [...lock.holds].filter(([, { grant }]) => token === undefined || grant.token === token);
    for (const [claim] of holds) lock.end(claim, "lost");
    for (const [claim, { grant }] of holds) claim.owner.revoked({ grant: grant.number, by: "TestService.lose" });
    return holds.length > 0;
  }
}
