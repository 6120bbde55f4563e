// The messages between a client's thread and the renewal worker. `key` identifies a session.
import type { Instant } from "../clock.js";
import type { Address } from "../config/addresses.js";
import type { CredentialSource } from "../config/credentials.js";
import type { Timing } from "../config/settings.js";
import type { Revocation, SessionRef } from "../rpc/messages.js";

/** All that the worker needs to renew a session without the client's thread. */
export interface Assignment {
  readonly session: SessionRef;
  readonly addresses: readonly Address[];
  readonly server: number;
  readonly credentials: CredentialSource;
  readonly timing: Timing;
  /** When the last answered keepalive was sent. */
  readonly renewedAt: Instant;
}

/** A message to the worker. */
export type Command =
  | { type: "start"; key: number; assignment: Assignment }
  | { type: "stop"; key: number }
  | { type: "pong"; key: number };

/** An answered keepalive. It has both the deadline and the revocations, so that neither is seen without the other. */
export interface Renewed {
  type: "renewed";
  sentAt: Instant;
  revoked: Revocation[];
  contended: string[];
  server: number;
  afterFailure: boolean;
}

/** What happened to a session. After `expired` and `ended`, the worker has stopped renewing it. */
export type Report = Renewed | { type: "failed"; message: string } | { type: "stalled" } | { type: "expired" } | { type: "ended" };

/** A message from the worker. */
export type Notice = { type: "ping"; key: number } | { type: "report"; key: number; report: Report };
