import {
  BusyError,
  ClosedError,
  DeniedError,
  HeldByYouError,
  type HoldfastError,
  InvalidError,
  LimitError,
  UnavailableError,
  messageOf,
  stringProperty,
} from "../errors.js";
import type { ErrorInfo, LockTerms } from "./messages.js";

/** Kinds of failure without an answer from the service. The others are those of `ErrorInfo`. */
const unanswered = ["network", "timeout", "wrong-address", "handshake", "certificate-rejected", "foreign"];
const retryable = new Set([...unanswered, "unavailable", "overloaded"]);

/** The failure of one call. It becomes a public error when the client gives up. */
export class CallError extends Error {
  constructor(
    readonly kind: string,
    message: string,
    readonly info: ErrorInfo = {},
  ) {
    super(message);
  }

  /** Whether the same request should be sent again. */
  get retryable(): boolean {
    return retryable.has(this.kind) || this.info.outcome === "unknown";
  }

  /** Whether a quota is full only until other holders end. */
  get lacksRoom(): boolean {
    return this.kind === "limit" && (this.info.quota === "sessions" || this.info.quota === "locks");
  }

  /** Whether other credentials might succeed. */
  get rejectsCredentials(): boolean {
    return this.kind === "denied" || this.kind === "handshake" || this.kind === "certificate-rejected";
  }

  /** Whether the address or the TLS settings are wrong, so that waiting will not help. */
  get misconfigured(): boolean {
    return this.kind === "wrong-address" || this.kind === "handshake" || this.kind === "certificate-rejected";
  }

  toPublic(lock: string): HoldfastError {
    const name = `lock ${JSON.stringify(lock)}`;
    const message = this.message.startsWith('lock "') ? this.message : `${name}: ${this.message}`;
    const { holder, opensInMs, run } = this.info;
    const details = { lock, holder: holder && { label: holder.label ?? "", host: holder.host ?? "" } };
    switch (this.kind) {
      case "busy":
        return new BusyError(message, details);
      case "held-by-you":
        return new HeldByYouError(message, details);
      case "closed":
        return new ClosedError(message, {
          lock,
          opensInMs: Number(opensInMs ?? 0),
          run: run && { key: run.key, outcome: run.outcome, attempts: run.attempts, label: run.label ?? "", host: run.host ?? "" },
        });
      case "denied":
      case "certificate-rejected":
        return new DeniedError(message, details);
      case "limit":
        return new LimitError(message, details);
      case "invalid":
      case "unsupported":
        return new InvalidError(message, details);
      default:
        return new UnavailableError(message, details);
    }
  }
}

/** A call has given up for lack of a server, and not because of a mistake in the settings. */
export class OutageError extends CallError {
  /** How long a caller may wait for the end of this kind of outage. */
  maxWaitMs = Infinity;
  /** Whether it shows that the address is right, so that a wait without a limit outlasts it too. */
  provesAddress = false;
}

/** Reports whether `error` is a failed call of one of these kinds. */
export function failedAs(error: unknown, ...kinds: string[]): error is CallError {
  return error instanceof CallError && kinds.includes(error.kind);
}

/** Returns the error with which a call gives up after `errors`. */
export function givenUp(errors: readonly CallError[]): CallError {
  const messages = new Set(errors.map((error) => error.message));
  const causes = [...messages].join("; ");
  if (errors.every((error) => error.kind === "certificate-rejected")) return new CallError("denied", causes);
  const Failure = errors.every((error) => error.misconfigured) ? CallError : OutageError;
  return new Failure("unavailable", `the Holdfast service is unavailable: ${causes}`);
}

/** Returns the error of an attempt that ran out of time. */
export function noAnswer(address: string, timeoutMs: number): CallError {
  return new CallError("timeout", `${address} did not answer within ${Math.round(timeoutMs)} ms`);
}

/** Returns the error that a frame from `address` reports. */
export function frameFailure(address: string, info: ErrorInfo): CallError {
  const { kind = "unavailable", message = kind, holder } = info;
  if (retryable.has(kind)) return new CallError(kind, `${address}: ${message}`, info);
  return new CallError(kind, holder ? `${message}; ${heldBy(holder)}` : message, info);
}

/** Names the key of a job for a message. */
export function describeKey({ lock, onceFor }: LockTerms): string {
  return `key ${JSON.stringify(onceFor)} of lock ${JSON.stringify(lock)}`;
}

/** Names a holder for a message. */
export function heldBy({ label = "", host }: { label?: string; host?: string }): string {
  return `held by ${JSON.stringify(label)}${host ? ` on ${host}` : ""}`;
}

/** Classifies an error of the connection to `address`. */
export function connectionFailure(address: string, error: unknown): CallError {
  const code = stringProperty(error, "code") ?? "";
  const message = stringProperty(error, "reason") ?? messageOf(error);
  if (/alert (bad cert|certificate|unknown ca|unsupported cert)/.test(message)) {
    return new CallError("certificate-rejected", `${address} wants a valid client certificate (${alertOf(message)}): check tls or HOLDFAST_CERT`);
  }
  if (/wrong version number|packet length too long/.test(message)) {
    return new CallError("wrong-address", `${address} does not use TLS: remove the TLS settings, or check the address`);
  }
  if (/CERT|UNABLE_TO_|INVALID_CA|INVALID_PURPOSE/.test(code)) {
    return new CallError("handshake", `the certificate of ${address} is not trusted (${message}): check tls or HOLDFAST_CA`);
  }
  if (code === "ENOTFOUND") return new CallError("wrong-address", `${address}: no such host`);
  if (code.startsWith("HPE_") && code !== "HPE_INVALID_EOF_STATE") {
    return new CallError("wrong-address", `${address} does not answer in HTTP/1.1: check that it is a Holdfast client port`);
  }
  return new CallError("network", `${address}: ${message}`);
}

function alertOf(message: string): string {
  return /alert ([a-z ]+)/.exec(message)?.[1] ?? message;
}

/** The kinds of errors that the RPC layer returns without an `ErrorInfo`. */
const kindsByCode = new Map([
  ["invalid_argument", "invalid"],
  ["unimplemented", "unsupported"],
  ["permission_denied", "denied"],
  ["unauthenticated", "denied"],
  ["resource_exhausted", "overloaded"],
]);

/** Classifies a response that is not the method's result. `json` is its parsed body, if it has one. */
export function responseFailure(address: string, status: number, text: string, json: unknown): CallError {
  const code = stringProperty(json, "code");
  const message = stringProperty(json, "message");
  if (code !== undefined && message !== undefined) {
    const { details } = json as { details?: { debug?: ErrorInfo }[] };
    const info = details?.[0]?.debug;
    const kind = info?.kind ?? kindsByCode.get(code) ?? "unavailable";
    return new CallError(kind, retryable.has(kind) ? `${address}: ${message}` : message, info);
  }
  const answer = `${address} answered HTTP ${status} ${JSON.stringify(text.trim().slice(0, 200))}`;
  if (status >= 500 || status === 408 || status === 429) return new CallError("network", answer);
  if (status === 401 || status === 403) return new CallError("denied", answer);
  if (status === 400 && /HTTPS|TLS/.test(text)) {
    return new CallError("wrong-address", `${address} uses TLS: set tls or HOLDFAST_CA, or use an https address`);
  }
  return new CallError("wrong-address", `${answer}: check that it is a Holdfast client port`);
}
