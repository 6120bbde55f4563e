import { Cancellation } from "../cancellation.js";
import { monotonicMs } from "../clock.js";
import { type Address, formatAddress, isLoopback, parseAdvertised } from "../config/addresses.js";
import type { Timing } from "../config/settings.js";
import { CallError, failedAs } from "./call-error.js";
import { type Attempt, type Endpoint, type HttpClient, keyOf } from "./http.js";
import { Identity } from "./identity.js";
import type { Status } from "./messages.js";
import { Names } from "./names.js";
import { defaultHeadStartMs, firstToAnswer } from "./stagger.js";
import { AdaptiveTimeout } from "./timeout.js";

const maxMembers = 64;
/** How long a leader that a follower has named may take to answer, before the follower is asked to forward. */
const redirectTimeoutMs = 750;
/** How long a client that has lost its server waits at another for a new leader. */
const electionMs = 1500;

/** What a client knows about the servers, in a form that can be sent to another thread. */
export interface ServerKnowledge {
  readonly configured: readonly Address[];
  readonly pinnedDomain: string | undefined;
  readonly members?: readonly Address[];
  readonly resolved?: ReadonlyMap<string, readonly string[]>;
  readonly status?: Status | undefined;
  readonly current?: Endpoint | undefined;
  readonly lost?: Endpoint | undefined;
}

/** An endpoint, or an address whose host has never been resolved. */
type Candidate = Address & { readonly ip?: string };

/** Chooses the server that gets the calls. It keeps one until that fails, and then searches among all that it knows. */
export class Servers {
  /** Called when the result of `knowledge` has changed. */
  onChange = (): void => {};
  /** Whether the client may move to a service that has replaced its own. That would lose a live session. */
  mayAdopt = (): boolean => false;
  /** How long a server has to itself in a search. */
  headStartMs = defaultHeadStartMs;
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
  /** The first server to fail since a call was served, and until when the others may be replacing it. */
  #lost: { endpoint: Endpoint; until: number } | undefined;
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
    const { resolved } = this.#names;
    return { configured: this.configured, pinnedDomain, members: this.#members, resolved, status, current: this.#current, lost: this.#lost?.endpoint };
  }

  /** Takes over what another thread has found out. */
  learn({ members = [], resolved = new Map(), current, lost }: ServerKnowledge): void {
    this.#members = members;
    for (const [host, addresses] of resolved) this.#names.resolved.set(host, addresses);
    // A connection that works is worth more than a shorter way to the leader.
    const own = this.#current && keyOf(this.#current);
    const works = own && own !== (lost && keyOf(lost)) && this.#http.poolsOf(own).some((pool) => pool.connected || pool.busy);
    if (current && !works) this.#current = current;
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

  /** Whether a server has failed since a call was last served. */
  get failing(): boolean {
    return this.#lost !== undefined;
  }

  /** Records that the service has a leader. */
  served(): void {
    this.#lost = undefined;
  }

  /** Reports whether the server at this address has failed so recently that the others may be replacing it. */
  hasJustLost(advertised: string | undefined): boolean {
    const lost = this.#justLost();
    const address = this.#advertised(advertised);
    return !!lost && !!address && formatAddress(lost) === formatAddress(address);
  }

  /** Leaves a server, unless another call has done so already. A leader that `error` names is tried first in the next search. */
  leave(endpoint: Endpoint, error: unknown): void {
    if (this.#current !== endpoint) return;
    const named = error instanceof CallError ? error.info.leaderAddress : undefined;
    const leader = this.hasJustLost(named) ? undefined : named;
    const lost = this.#justLost();
    if (failedAs(error, "unavailable", "overloaded")) {
      // During an election, the other members would refuse too.
      if (lost && !leader && keyOf(lost) !== keyOf(endpoint)) return;
      this.#rebalance(endpoint);
    }
    this.#lost ??= { endpoint, until: monotonicMs() + Math.min(electionMs, this.#http.timing.ttlMs / 10) };
    this.#current = undefined;
    this.#last = { endpoint, failed: true };
    this.#hint = this.#advertised(leader);
  }

  /** Leaves a server if `error` calls for a retry. */
  failed(endpoint: Endpoint, error: unknown): void {
    if (error instanceof CallError && error.retryable) this.leave(endpoint, error);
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

  #justLost(): Endpoint | undefined {
    return this.#lost && monotonicMs() < this.#lost.until ? this.#lost.endpoint : undefined;
  }

  /** An address that is not one member's own may be a load balancer, which can choose a better member for a new connection. */
  #rebalance(endpoint: Endpoint): void {
    const owners = this.#members.filter((member) => formatAddress(member) === formatAddress(endpoint));
    if (this.#members.length > 1 && owners.length === 1) return;
    for (const pool of this.#http.poolsOf(keyOf(endpoint))) pool.replace();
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
    return this.#choose(await firstToAnswer(this.#candidates(), this.#closed, reach, this.headStartMs));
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
    // Later, all take turns, since the members with kept connections may be a minority.
    const others = this.#justLost() ? all.filter((_, position) => position !== index) : [];
    const kept = others.filter((candidate) => this.#http.poolsOf(keyOf(candidate)).some((pool) => pool.connected));
    return distinct([...hinted, ...kept, ...all.slice(start), ...all.slice(0, start)]);
  }
}

function distinct(candidates: readonly Candidate[]): Candidate[] {
  return [...new Map(candidates.map((candidate) => [keyOf(candidate), candidate])).values()];
}
