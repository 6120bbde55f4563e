import { monotonicMs } from "../clock.js";
import { CallError } from "./call-error.js";
import type { Status } from "./messages.js";

/** Keeps a short fault from costing a lock while a restored copy runs beside the service. */
const successorDelayMs = 3000;
const minClusterVersion = 10;

/** The one service that a client belongs to. Two services do not exclude each other's holders. */
export class Identity {
  /** Other services' answers during the current search, by address. */
  readonly #others = new Map<string, Status>();
  /** When a restored service first answered, unless a member of this one has answered since. */
  #successorSince: number | undefined;

  /**
   * @param pinnedDomain - The domain that the service must have.
   * @param own - The status of one of its members, once one has answered.
   */
  constructor(
    readonly pinnedDomain: string | undefined,
    public own: Status | undefined,
  ) {}

  beginSearch(): void {
    this.#others.clear();
  }

  /** Throws if the server at `address` may belong to another service, or is too old. The first one that passes defines the service. */
  check(address: string, status: Status): void {
    const { own, pinnedDomain } = this;
    // A member that is still joining knows only the incarnation.
    if (own && status.incarnation === own.incarnation) {
      this.#successorSince = undefined;
      if (status.appliedIndex) this.own = status;
      return;
    }
    if (!status.appliedIndex) throw new CallError("network", `${address} does not yet say which service it belongs to`);
    if ((status.clusterVersion ?? 0) < minClusterVersion) {
      // The caller tries again for a while, because every cluster is founded at version 1.
      const remedy = "upgrade the servers first, or start all members of a new cluster";
      throw new CallError("unavailable", `${address} is below cluster version ${minClusterVersion}: ${remedy}`);
    }
    const foreign = `${address} belongs to another lock service`;
    if (pinnedDomain && status.domain !== pinnedDomain) {
      throw new CallError("wrong-address", `${foreign}: its domain is ${status.domain}, and this client requires ${pinnedDomain}`);
    }
    if (own) {
      this.#others.set(address, status);
      if (this.#isSuccessor(status)) this.#successorSince ??= monotonicMs();
      throw new CallError("foreign", `${foreign} (incarnation ${status.incarnation}, not ${own.incarnation})`);
    }
    this.own = status;
  }

  /** Moves to a service that was restored from this one, or that has answered at every configured address. */
  adoptReplacement(configured: readonly string[]): boolean {
    for (const other of this.#others.values()) {
      if (this.#isSuccessor(other) || configured.every((address) => this.#others.get(address)?.incarnation === other.incarnation)) {
        this.own = other;
        return true;
      }
    }
    return false;
  }

  /** After a search has failed, reports whether a restored service has taken over. It may be granting this client's locks. */
  isSuperseded(): boolean {
    if (this.#successorSince === undefined || monotonicMs() - this.#successorSince < successorDelayMs) return false;
    return [...this.#others.values()].some((other) => this.#isSuccessor(other));
  }

  #isSuccessor(other: Status): boolean {
    return other.domain === this.own?.domain && (other.epoch ?? 0) > (this.own?.epoch ?? 0);
  }
}
