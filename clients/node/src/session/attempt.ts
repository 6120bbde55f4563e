import { type CallError, OutageError } from "../rpc/call-error.js";
import type { LockTerms, RequestId, ResponseOf } from "../rpc/messages.js";
import type { Request } from "../transport.js";
import type { Admissible } from "./admission.js";
import type { Holding } from "./holding.js";
import type { Session } from "./session.js";

/** The caller on whose behalf an attempt is made. */
export interface Caller {
  /** The holdings whose callbacks have led to the request. */
  readonly enclosing: readonly Holding[];
  /** The session is open, so the time for waiting begins to run. */
  connected(): void;
  queued(): void;
  granted(holding: Holding): void;
  /** Whether it has an explicit wait that is not over. */
  outlastsOutage(): boolean;
  /** The attempt has been refused, or cannot be delivered. */
  refused(error: CallError): void;
  /** The attempt's session or grant has ended, and another attempt may succeed. */
  retry(): void;
}

/** One acquire request in one session. However it ends, it leaves nothing queued, and nothing held that its caller has not seen. */
export class Attempt implements Request<"Acquire">, Admissible {
  readonly method = "Acquire";
  readonly lock: string;
  /** Set when it is sent. */
  body!: Request<"Acquire">["body"];
  /** Missing once the attempt has been withdrawn. */
  caller: Caller | undefined;
  /** Whether the service has confirmed its place in the queue. */
  placed = false;
  /** Why the service is not accepting the request, such as a full quota. */
  overload: CallError | undefined;
  #id: RequestId | undefined;
  #state: "open" | "cancelling" | "settled" = "open";
  #resent = false;
  #onSettled: ((confirmed: boolean) => void) | undefined;

  constructor(
    readonly session: Session,
    readonly terms: LockTerms,
    readonly waits: boolean,
    caller: Caller,
  ) {
    this.lock = terms.lock;
    this.caller = caller;
  }

  /** Whether it is still in this process, behind earlier requests. */
  get heldBack(): boolean {
    return this.#id === undefined || this.session.link.isHeldBack(this);
  }

  send(): void {
    this.#id = this.session.lanes.take();
    const confirmRun = this.terms.onceFor ? true : undefined;
    this.body = { request: this.#id, ...this.terms, waitForever: this.waits || undefined, confirmRun };
    this.session.link.send(this);
  }

  /** Asks the service once more whether the request is still queued, in case its grant is on the way. */
  reconfirm(): void {
    if (this.#resent || this.#state !== "open") return;
    this.#resent = true;
    if (!this.placed) return;
    this.placed = false;
    this.session.link.resend(this);
  }

  /** Gives the attempt up, and resolves to whether the service has confirmed that. */
  withdraw(): Promise<boolean> {
    this.caller = undefined;
    if (this.#state === "settled") return Promise.resolve(true);
    const settled = new Promise<boolean>((resolve) => (this.#onSettled = resolve));
    this.#cancel();
    return settled;
  }

  deferred(error: CallError): void {
    this.overload = error.kind === "overloaded" ? error : undefined;
  }

  queued(): void {
    this.placed = true;
    this.overload = undefined;
    this.session.nesting.start();
    if (this.caller) this.caller.queued();
    else this.#cancel();
  }

  answered({ grant, ended }: ResponseOf<"Acquire">): void {
    // Reading the lease can end the session, or run a listener that cancels this attempt.
    if (this.session.remainingMs() === 0 || this.#state !== "open") return;
    const holding = this.session.hold(this.terms, grant);
    if (this.caller && !ended && !holding.lost) {
      holding.wasQueued = this.placed;
      this.#settle(true);
      return this.caller.granted(holding);
    }
    const onSettled = this.#onSettled;
    this.#onSettled = undefined;
    this.#settle(true);
    void holding.release("unused").then(() => {
      onSettled?.(true);
      this.caller?.retry();
    });
  }

  failed(error: CallError): void {
    if (error.kind === "session-lost") return this.session.apply({ type: "ended" });
    if (error instanceof OutageError && this.caller?.outlastsOutage()) {
      // The service renews the session, but has not taken the request for a TTL. It keeps its ID, since it may have arrived.
      this.overload ??= error;
      return this.session.link.send(this);
    }
    if (["busy", "held-by-you", "closed", "cancelled"].includes(error.kind)) this.#settle(true);
    else this.#cancel(); // Even after a refusal, an earlier copy of this request may be queued or granted.
    this.caller?.refused(error);
  }

  /** The session has ended, and with it the request. `failure` is set if it could not be opened. */
  sessionEnded(failure: CallError | undefined): void {
    this.#state = "settled";
    this.#onSettled?.(false);
    if (failure) this.caller?.refused(failure);
    else this.caller?.retry();
  }

  /** Withdraws the request at the service, which also releases its grant if it has one. */
  #cancel(): void {
    if (this.#state !== "open") return;
    if (this.#id === undefined) return this.#settle(true);
    this.#state = "cancelling";
    this.session.link.withdraw(this);
    void this.session.deliver("Cancel", { request: this.#id }).then((result) => this.#settle(result === "answered"));
  }

  #settle(confirmed: boolean): void {
    if (this.#state === "settled") return;
    this.#state = "settled";
    this.session.settle(this, this.#id);
    this.#onSettled?.(confirmed);
  }
}
