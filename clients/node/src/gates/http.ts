import { Cancellation } from "../cancellation.js";
import { clean } from "../config/text.js";
import { InvalidError, LockLostError, OutcomeUnknownError, RefusedError, UnavailableError, messageOf, stringProperty } from "../errors.js";
import { subscribeToEnd } from "../grant.js";
import type { HeldLock } from "../grant.js";
import { checkFunction, checkKeys, checkText, invalid } from "../validate.js";
import { type Fenced, type Gate, armWithinLease, tokenOf } from "./gate.js";
import { type Silence, causedBy } from "./obstacle.js";
import { seriesOf } from "./series.js";

/** The options of an {@link HttpGate}. */
export interface HttpGateOptions {
  /** Sends signed tokens, for a gate that requires them. It is the gate's configured name, which may be empty. */
  audience?: string | undefined;
  /** Headers for every request, including those that arm the gate, such as `Authorization`. */
  headers?: Record<string, string> | undefined;
  /** Sends the requests. Default: the global `fetch`. */
  fetch?: ((url: URL, init: RequestInit) => Promise<Response>) | undefined;
}

/** The errors of a connection that prove that nothing was sent. */
const notSent = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|UND_ERR_CONNECT_TIMEOUT)$|CERT/;

/** The errors of a connection that a restart of the gate explains. Certificate errors are not among them. */
const networkFailure = /^(ECONN\w+|EPIPE|ETIMEDOUT|E(HOST|NET)(UNREACH|DOWN)|ENOTFOUND|EAI_AGAIN|UND_ERR_(SOCKET|\w+_TIMEOUT)|Connection(Refused|Closed))$/;

/** A load balancer sends these while the gate is down. */
const gatewayStatuses = [502, 503, 504];

/** Whatever authenticates the callers of the arming route sends these. The gate's own refusals have a header. */
const denials = new Map([
  [401, "wants valid credentials"],
  [403, "denies access"],
]);

const silence: Silence = { obstacle: "unreachable", message: "the gate did not answer" };

function isNetworkFailure(error: unknown): boolean {
  if (typeof error !== "object" || error === null) return false;
  return networkFailure.test(stringProperty(error, "code") ?? "") || isNetworkFailure((error as Error).cause);
}

/** Stops following a request's signals once nobody can read its body any more. */
const unreadableBodies = new FinalizationRegistry<() => void>((stopFollowing) => stopFollowing());

/** The client of a server behind `holdfast gate http` or the Go middleware. */
export class HttpGate implements Gate {
  readonly #base: URL;
  readonly #options: HttpGateOptions;
  readonly #signatures = new WeakMap<HeldLock, string>();

  /** @param url - The URL under which the gate serves `/.well-known/fencing/arm`. */
  constructor(url: string | URL, options: HttpGateOptions = {}) {
    checkKeys("options", options, ["audience", "headers", "fetch"]);
    if (options.audience !== undefined) checkText("audience", options.audience);
    if (options.fetch !== undefined) checkFunction("fetch", options.fetch);
    const base = URL.parse(clean(String(url)));
    if (!base || !/^https?:$/.test(base.protocol) || base.search || base.hash || base.username || base.password) {
      throw new InvalidError("the gate's URL is invalid: want http://HOST or https://HOST with an optional path, and no query or credentials");
    }
    if (!base.pathname.endsWith("/")) base.pathname += "/";
    this.#base = base;
    this.#options = { ...options };
  }

  /**
   * Makes the gate refuse older tokens, and waits for their requests to finish, for at most the rest of the lease.
   * An acquire that waits for its lock tries for longer, and also retries a gate that is unreachable.
   */
  async arm(fenced: Fenced): Promise<void> {
    const attempt = (cancellation: Cancellation, leftMs: number): Promise<void> => {
      const controller = new AbortController();
      const unsubscribe = cancellation.subscribe((reason) => controller.abort(reason));
      return this.#armOnce(fenced, controller.signal, leftMs).finally(unsubscribe);
    };
    await armWithinLease(fenced, attempt, () => silence, seriesOf(fenced)?.mostMs);
  }

  async #armOnce(fenced: Fenced, signal: AbortSignal, leftMs: number): Promise<void> {
    const { lock } = tokenOf(fenced);
    const url = new URL(".well-known/fencing/arm", this.#base);
    // The gate gives up first, so that its answer, which names the blocking request, still arrives.
    url.search = new URLSearchParams({ lock, wait: `${Math.max(Math.floor(leftMs * 0.8), 1)}ms` }).toString();
    const response = await this.#send(fenced, url, { method: "POST", signal }).catch((cause: unknown) => {
      const error = cause instanceof OutcomeUnknownError ? new UnavailableError(cause.message, { lock, cause: cause.cause }) : cause;
      throw isNetworkFailure(cause) ? causedBy("unreachable", error) : error;
    });
    if (response.status !== 204 || response.redirected) throw await this.#explainAnswer(lock, response);
  }

  /** Returns the error for a response that neither confirms the arming nor is a refusal of the gate. */
  async #explainAnswer(lock: string, response: Response): Promise<Error> {
    const { status } = response;
    const text = await response.text().catch(() => "");
    const answer = `HTTP ${status} ${JSON.stringify(text.trim().slice(0, 200))}`;
    const name = `lock ${JSON.stringify(lock)}`;
    const denial = denials.get(status);
    if (denial) return new InvalidError(`${name}: the gate at ${this.#base.href} ${denial} (${answer}): check the option headers of HttpGate`, { lock });
    const message = `${name}: no gate was armed at ${this.#base.href}, which answered ${answer}`;
    if (gatewayStatuses.includes(status)) return causedBy("unreachable", new UnavailableError(message, { lock }));
    return status >= 500 ? new UnavailableError(message, { lock }) : new InvalidError(message, { lock });
  }

  /**
   * Sends a request with the token, and aborts it if the lock is lost. It never resends.
   * The response's body can still be read after a release.
   *
   * @param path - A path under the gate's URL.
   * @throws `RefusedError` if the gate refused the token, and `OutcomeUnknownError` if no response came.
   */
  async fetch(fenced: Fenced, path: string | URL, init: RequestInit = {}): Promise<Response> {
    const url = new URL(String(path).replace(/^\/+/, "./"), this.#base);
    if (url.origin !== this.#base.origin) throw new InvalidError(`${url.origin} is not the gate's address, ${this.#base.origin}`);
    tokenOf(fenced);
    if (init.signal != null && typeof init.signal.addEventListener !== "function") throw invalid("signal", init.signal, "an AbortSignal");
    if (typeof fenced === "string") return this.#send(fenced, url, init);

    // AbortSignal.any holds its sources weakly, so a timeout signal could be collected before it fires.
    const controller = new AbortController();
    let response: Response | undefined;
    const stopFollowingCaller = init.signal && Cancellation.of(init.signal).subscribe((reason) => controller.abort(reason));
    let answered = false;
    const stopFollowingLock = subscribeToEnd(fenced, (reason) => {
      const released = reason instanceof LockLostError && reason.reason === "released";
      if (!(released && answered)) controller.abort(reason);
    });
    const stopFollowing = (): void => {
      stopFollowingCaller?.();
      stopFollowingLock();
    };
    try {
      response = await this.#send(fenced, url, { ...init, signal: controller.signal });
      answered = true;
      return response;
    } finally {
      if (response?.body) unreadableBodies.register(response.body, stopFollowing);
      else stopFollowing();
    }
  }

  async #send(fenced: Fenced, url: URL, init: RequestInit): Promise<Response> {
    const { token, lock } = tokenOf(fenced);
    const headers = toHeaders(this.#options.headers);
    toHeaders(init.headers).forEach((value, name) => headers.set(name, value));
    headers.set("Fencing-Token", (await this.#signature(fenced)) ?? token);

    let response;
    try {
      // A refusal after a redirect would hide that the first request took effect.
      response = await (this.#options.fetch ?? fetch)(url, { redirect: "manual", ...init, headers });
    } catch (error) {
      init.signal?.throwIfAborted();
      const { cause } = error as Error;
      if (cause === undefined) throw error; // fetch refused its arguments.
      const message = `lock ${JSON.stringify(lock)}: no response from the gate at ${url.origin}: ${messageOf(cause)}`;
      const unsent = notSent.test(stringProperty(cause, "code") ?? "");
      throw new (unsent ? UnavailableError : OutcomeUnknownError)(message, { lock, cause: error });
    }

    const kind = response.headers.get("Fencing-Refused");
    if (kind === null) return response;
    if (typeof fenced !== "string" && (kind === "expired" || kind === "untrusted")) this.#signatures.delete(fenced);
    const message = stringProperty(await response.json().catch(() => undefined), "detail") ?? `the gate answered ${kind}`;
    if (kind === "unanswered") throw new OutcomeUnknownError(message, { lock });
    if (kind === "unreachable" || kind === "failed") throw new UnavailableError(message, { lock });
    throw new RefusedError(kind, message, { lock });
  }

  async #signature(fenced: Fenced): Promise<string | undefined> {
    const { audience } = this.#options;
    if (audience === undefined) return undefined;
    if (typeof fenced === "string") throw new InvalidError("only a grant can be signed: pass the grant, not the text of its token");
    const signature = this.#signatures.get(fenced) ?? (await fenced.sign(audience));
    this.#signatures.set(fenced, signature);
    return signature;
  }
}

/** The constructor's own error would quote a header, which may be a credential. */
function toHeaders(given: RequestInit["headers"]): Headers {
  try {
    return new Headers(given);
  } catch {
    throw new InvalidError("a header has an invalid name or value, such as one with a line break");
  }
}
