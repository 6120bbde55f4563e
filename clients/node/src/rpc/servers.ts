import { Cancellation } from "../cancellation.js";
import { type Address, formatAddress, isLoopback, parseAdvertised } from "../config/addresses.js";
import type { Timing } from "../config/settings.js";
import { CallError } from "./call-error.js";
import type { Attempt, Endpoint, HttpClient } from "./http.js";
import { Identity } from "./identity.js";
import type { Status } from "./messages.js";
import { Names } from "./names.js";
import { firstToAnswer } from "./stagger.js";
import { AdaptiveTimeout } from "./timeout.js";

const maxMembers = 64;
/** How long a leader that a follower has named may take to answer, before the follower is asked to forward. */
const redirectTimeoutMs = 750;

/** What a client knows about the servers, in a form that can be sent to another thread. */
export interface ServerKnowledge {
  readonly configured: readonly Address[];
  readonly pinnedDomain: string | undefined;
  readonly members?: readonly Address[];
  readonly resolved?: ReadonlyMap<string, readonly string[]>;
  readonly status?: Status | undefined;
  readonly current?: Endpoint | undefined;
}

/** An endpoint, or an address whose host has never been resolved. */
type Candidate = Address & { readonly ip?: string };

/** Chooses the server that gets the calls. It keeps one until that fails, and then searches among all that it knows. */
export class Servers {
  /** Called when the result of `knowledge` has changed. */
  onChange = (): void => {};
  /** Whether the client may move to a service that has replaced its own. That would lose a live session. */
  mayAdopt = (): boolean => false;
  readonly configured: readonly Address[];
  readonly #http: HttpClient;
  readonly #timeout: AdaptiveTimeout;
  readonly #identity: Identity;
  readonly #names = new Names(new Map(), () => this.onChange());
  readonly #closed = new Cancellation();
  #members: readonly Address[] = [];
  #current: Endpoint | undefined;
  /** Where the next search begins: at this endpoint, or after it if it has failed. */
  #last: { endpoint: Endpoint; failed: boolean } | undefined;
  /** The leader that the last failure named. */
  #hint: Address | undefined;
  #search: Promise<Endpoint> | undefined;

  constructor(http: HttpClient, timing: Timing, knowledge: ServerKnowledge) {
    this.#http = http;
    this.#timeout = new AdaptiveTimeout(timing);
    this.configured = knowledge.configured;
    this.#identity = new Identity(knowledge.pinnedDomain, knowledge.status);
    this.learn(knowledge);
  }

  knowledge(): ServerKnowledge {
    const { pinnedDomain, own: status } = this.#identity;
    return { configured: this.configured, pinnedDomain, members: this.#members, resolved: this.#names.resolved, status, current: this.#current };
  }

  /** Takes over what another thread has found out. */
  learn({ members = [], resolved = new Map(), current }: ServerKnowledge): void {
    this.#members = members;
    for (const [host, addresses] of resolved) this.#names.resolved.set(host, addresses);
    this.#current = current ?? this.#current;
  }

  /** Records the addresses that the members advertise, and resolves their names while the resolver works. */
  setMembers(addresses: readonly string[]): void {
    const members = addresses.slice(0, maxMembers).flatMap((text) => this.#advertised(text) ?? []);
    if (JSON.stringify(members) === JSON.stringify(this.#members)) return;
    this.#members = members;
    for (const { host } of members) this.#names.known(host);
    this.onChange();
  }

  /** Returns the server for the next call. */
  async find(cancellation: Cancellation): Promise<Endpoint> {
    return this.#current ?? cancellation.race((this.#search ??= this.#searchOrAdopt().finally(() => (this.#search = undefined))));
  }

  attempt(endpoint: Endpoint, timeoutMs: number, cancellation: Cancellation): Attempt {
    return { endpoint, incarnation: this.#identity.own?.incarnation, timeoutMs, cancellation };
  }

  /** Leaves a server, unless another call has done so already. `leader` is tried first in the next search. */
  leave(endpoint: Endpoint, leader?: string): void {
    if (this.#current !== endpoint) return;
    this.#current = undefined;
    this.#last = { endpoint, failed: true };
    this.#hint = this.#advertised(leader);
  }

  /** Leaves a server if `error` calls for a retry. */
  failed(endpoint: Endpoint, error: unknown): void {
    if (error instanceof CallError && error.retryable) this.leave(endpoint, error.info.leaderAddress);
  }

  /** Has the next call check which service answers, beginning with the present server. */
  recheck(): void {
    if (this.#current) this.#last = { endpoint: this.#current, failed: false };
    this.#current = undefined;
  }

  /** Moves to the leader that a follower has named, and reports whether it could be reached. */
  async moveTo(leader: string, cancellation: Cancellation): Promise<boolean> {
    const address = this.#advertised(leader);
    if (!address) return false;
    try {
      this.#choose(await this.#reach(address, redirectTimeoutMs, cancellation));
      return true;
    } catch {
      cancellation.throwIfCancelled();
      return false;
    }
  }

  /** Asks a server for its status, and throws if it belongs to another service. */
  async status(endpoint: Endpoint, cancellation: Cancellation, timeoutMs = this.#timeout.ms): Promise<Status> {
    const status = await this.#http.call("GetStatus", {}, { endpoint, incarnation: undefined, timeoutMs, cancellation });
    this.#identity.check(formatAddress(endpoint), status);
    return status;
  }

  /** After `find` has failed, reports whether a restored service has taken over. */
  isSuperseded(): boolean {
    return this.#identity.isSuperseded();
  }

  /** Ends a running search. */
  close(): void {
    this.#closed.cancel(new CallError("cancelled", "the client is closed"));
  }

  #advertised(text: string | undefined): Address | undefined {
    const address = text ? parseAdvertised(text) : undefined;
    const { token, ca } = this.#http.credentials.source().credentials;
    // A token leaves this machine only over TLS.
    return address && (!token || ca || isLoopback(address)) ? address : undefined;
  }

  #choose(endpoint: Endpoint): Endpoint {
    this.#current = endpoint;
    this.#hint = undefined;
    this.onChange();
    return endpoint;
  }

  async #searchOrAdopt(): Promise<Endpoint> {
    try {
      return await this.#searchOnce();
    } catch (error) {
      if (!this.mayAdopt() || !this.#identity.adoptReplacement(this.configured.map(formatAddress))) throw error;
      this.#members = [];
      return this.#searchOnce();
    }
  }

  async #searchOnce(): Promise<Endpoint> {
    this.#identity.beginSearch();
    const reach = (candidate: Candidate, cancellation: Cancellation): Promise<Endpoint> =>
      this.#timeout.apply((timeoutMs) => this.#reach(candidate, timeoutMs, cancellation));
    return this.#choose(await firstToAnswer(this.#candidates(), this.#closed, reach));
  }

  /** Returns an endpoint of the candidate at which a member of the service answers. */
  async #reach(candidate: Candidate, timeoutMs: number, cancellation: Cancellation): Promise<Endpoint> {
    const ips = candidate.ip === undefined ? await this.#names.resolve(candidate.host, timeoutMs) : [candidate.ip];
    return firstToAnswer(ips, cancellation, async (ip, own) => {
      const endpoint = { host: candidate.host, port: candidate.port, ip };
      await this.status(endpoint, own, timeoutMs);
      return endpoint;
    });
  }

  /** Lists every IP address of the configured servers and the members, in the order in which to try them. */
  #candidates(): Candidate[] {
    const expand = (address: Address): Candidate[] => this.#names.known(address.host)?.map((ip) => ({ ...address, ip })) ?? [address];
    const all = distinct([...this.configured, ...this.#members].flatMap(expand));
    const last = this.#last;
    const index = last ? all.findIndex((candidate) => keyOf(candidate) === keyOf(last.endpoint)) : -1;
    const start = index < 0 ? 0 : index + Number(last?.failed);
    const hinted = this.#hint ? expand(this.#hint) : [];
    return distinct([...hinted, ...all.slice(start), ...all.slice(0, start)]);
  }
}

function keyOf(candidate: Candidate): string {
  return `${formatAddress(candidate)} ${candidate.ip}`;
}

function distinct(candidates: readonly Candidate[]): Candidate[] {
  return [...new Map(candidates.map((candidate) => [keyOf(candidate), candidate])).values()];
}
