import dns from "node:dns";
import { isIP } from "node:net";
import { monotonicMs } from "../clock.js";
import { startTimeout } from "../timers.js";
import { CallError, connectionFailure } from "./call-error.js";

const refreshIntervalMs = 1000;

/**
 * Remembers the IP addresses of host names. A lookup queues in the thread pool that the
 * application shares, and can fail, so nothing waits for one once the name has been resolved.
 */
export class Names {
  readonly #lookups = new Map<string, Promise<readonly string[]>>();
  readonly #refreshAt = new Map<string, number>();

  /** @param onChange - Called after a lookup has added to `resolved`. */
  constructor(
    readonly resolved: Map<string, readonly string[]>,
    readonly onChange: () => void,
  ) {}

  /** Returns the last known addresses of a host, and looks it up again in the background. */
  known(host: string): readonly string[] | undefined {
    if (isIP(host)) return [host];
    if (monotonicMs() >= (this.#refreshAt.get(host) ?? 0)) this.#lookUp(host).catch(() => {});
    return this.resolved.get(host);
  }

  /** Returns the addresses of a host, and waits for a lookup only if none is known. */
  async resolve(host: string, timeoutMs: number): Promise<readonly string[]> {
    return (
      this.known(host) ??
      new Promise((resolve, reject) => {
        const stop = startTimeout(timeoutMs, () => reject(new CallError("timeout", `${host} was not resolved within ${Math.round(timeoutMs)} ms`)));
        void this.#lookUp(host).then(resolve, reject).finally(stop);
      })
    );
  }

  #lookUp(host: string): Promise<readonly string[]> {
    const pending = this.#lookups.get(host);
    if (pending) return pending;
    this.#refreshAt.set(host, monotonicMs() + refreshIntervalMs);
    const lookup = new Promise<readonly string[]>((resolve, reject) => {
      dns.lookup(host, { all: true }, (error, results) => {
        if (error) return reject(connectionFailure(host, error));
        const addresses = results.map(({ address }) => address);
        this.resolved.set(host, addresses);
        this.onChange();
        resolve(addresses);
      });
    }).finally(() => this.#lookups.delete(host));
    this.#lookups.set(host, lookup);
    return lookup;
  }
}
