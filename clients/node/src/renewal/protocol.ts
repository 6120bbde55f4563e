// The messages between a client's thread and the renewal worker. `key` identifies a session.
// All times in them are readings of the lease clock of the client's thread.
import type { CredentialSource } from "../config/credentials.js";
import type { Timing } from "../config/settings.js";
import type { SessionRef } from "../rpc/messages.js";
import type { ServerKnowledge } from "../rpc/servers.js";
import type { Report } from "../transport.js";

/** All that the worker needs to renew a session without the client's thread. */
export interface Assignment {
  readonly session: SessionRef;
  readonly servers: ServerKnowledge;
  readonly credentials: CredentialSource;
  readonly timing: Timing;
  /** When the last answered keepalive was sent. */
  readonly renewedAt: number;
}

/** An instruction for the worker. */
export type Command =
  | { type: "start"; key: number; assignment: Assignment }
  | { type: "update"; key: number; servers: ServerKnowledge }
  | { type: "stop"; key: number }
  | { type: "pong"; key: number };

/** A message to the worker. */
export interface Envelope {
  readonly command: Command;
  readonly postedAt: number;
}

/** A message from the worker. */
export type Notice = { type: "ping"; key: number } | { type: "report"; key: number; report: Report };
