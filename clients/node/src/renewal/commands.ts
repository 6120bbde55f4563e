// The part that the workers of both backends share: it keeps a keepalive loop for each session.
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { leaseClockMs } from "../clock.js";
import { KeepaliveLoop, type Owner, type Sender } from "./keepalive.js";
import type { Assignment, Command, Envelope, Notice } from "./protocol.js";

/** What a worker adds for its backend. It gets only that backend's sessions. */
export interface Backend {
  sender(assignment: Assignment, owner: Owner): Sender;
  /** Handles a command that is not about a session's renewal. */
  handle?(command: Command): void;
}

const port = workerData as MessagePort;
const loops = new Map<number, KeepaliveLoop>();
/**
 * How far the clock of the client's thread is at least ahead of this thread's. A message arrives
 * after it was posted, so each one gives a lower bound, and the client's deadline is never too late.
 */
let clockOffsetMs = -Infinity;

export function post(notice: Notice): void {
  port.postMessage(notice);
}

function start(backend: Backend, key: number, assignment: Assignment): void {
  const owner: Owner = {
    clockMs: () => leaseClockMs() + clockOffsetMs,
    ping: () => post({ type: "ping", key }),
    report: (report) => post({ type: "report", key, report }),
    wake: (request) => post({ type: "wake", key, request }),
    renewNow: () => loops.get(key)?.renewNow(),
  };
  const loop = new KeepaliveLoop(assignment, owner, backend.sender(assignment, owner));
  loops.set(key, loop);
  // An unexpected error ends the worker, which the client's thread then replaces.
  void loop.run().finally(() => loops.delete(key));
}

/** Follows the commands of the client's thread from now on. */
export function serve(backend: Backend): void {
  port.on("message", ({ command, postedAt }: Envelope) => {
    clockOffsetMs = Math.max(clockOffsetMs, postedAt - leaseClockMs());
    switch (command.type) {
      case "start":
        return start(backend, command.key, command.assignment);
      case "update":
        return loops.get(command.key)?.learn(command.servers);
      case "stop":
        return loops.get(command.key)?.stop();
      case "pong":
        return loops.get(command.key)?.pong();
      default:
        return backend.handle?.(command);
    }
  });
  parentPort?.postMessage("ready");
}
