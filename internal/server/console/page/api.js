/** @import {Responses} from "./types.js" */
import { hearTime } from "./clock.js";

/** The path under which a proxy serves this server, with a final slash. */
export const root = new URL(".", location.href).pathname;
// One proxy may serve several clusters, and none may get another's token.
const tokenKey = `holdfast-token ${root}`;
const timeoutMs = 5000;
/** Explains a request that the server cannot read. */
export const damagedLink = "This address is damaged. Copy the whole link again.";

/** A failed call. The kind is the service's, or "unreachable" if it did not answer. */
export class CallError extends Error {
  /** @param {string} message @param {string} kind @param {string} outcome */
  constructor(message, kind, outcome) {
    super(message);
    this.kind = kind;
    this.outcome = outcome;
  }
}

/** Returns this tab's bearer token, or "". */
export function savedToken() {
  try {
    return sessionStorage.getItem(tokenKey) ?? "";
  } catch {
    return ""; // storage is disabled
  }
}

/** Keeps a token until the tab closes; "" signs out. @param {string} token */
export function saveToken(token) {
  sessionStorage.setItem(tokenKey, token);
}

/**
 * Calls a method of the public API once.
 * @template {keyof Responses} M
 * @param {M} method
 * @param {Record<string, unknown>} request
 * @param {AbortSignal} [signal]
 * @returns {Promise<Responses[M]>}
 */
export async function call(method, request, signal, token = savedToken()) {
  const timeout = AbortSignal.timeout(timeoutMs + Number(request.waitMs ?? 0));
  let response, body;
  try {
    response = await fetch(`./holdfast.v1.${method}`, {
      method: "POST",
      headers: { "Content-Type": "application/json", ...(token && { Authorization: `Bearer ${token}` }) },
      body: JSON.stringify(request),
      signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
    });
    body = await response.json();
  } catch {
    throw new CallError(response ? `unexpected response (HTTP ${response.status})` : "the server is not responding", "unreachable", "unknown");
  }
  if (!response.ok) {
    const { headers } = response;
    // A request that cannot be decoded is refused before the service gives it a kind.
    const kind = headers.get("Holdfast-Error-Kind");
    if (!kind && response.status === 400) throw new CallError(damagedLink, "invalid", "no");
    throw new CallError(body.message, kind ?? "internal", headers.get("Holdfast-Error-Outcome") ?? "unknown");
  }
  hearTime(response.headers.get("Date"));
  return body;
}

/** Returns a parameter of the address that must be base64, or "". @param {URLSearchParams} params @param {string} name */
export function base64Param(params, name) {
  const text = params.get(name) ?? "";
  if (!/^([A-Za-z\d+/]{4})*([A-Za-z\d+/]{2}==|[A-Za-z\d+/]{3}=)?$/.test(text)) {
    throw new CallError(`The ${name} in this address is damaged. Copy the whole link again.`, "invalid", "no");
  }
  return text;
}

/** Returns a parameter of the address that must be a decimal ID, or "". @param {URLSearchParams} params @param {string} name */
export function idParam(params, name) {
  const text = params.get(name) ?? "";
  if (!/^(-?\d+)?$/.test(text)) throw new CallError(`The ${name} in this address must be a decimal number.`, "invalid", "no");
  return text;
}
