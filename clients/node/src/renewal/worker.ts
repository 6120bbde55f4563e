// The entry point of the renewal worker. The build embeds it in the library as a string.
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { leaseClockMs } from "../clock.js";
import { KeepaliveLoop } from "./keepalive.js";
import type { Assignment, Envelope, Notice } from "./protocol.js";

const port = workerData as MessagePort;
const loops = new Map<number, KeepaliveLoop>();
/**
 * How far the clock of the client's thread is at least ahead of this thread's. A message arrives
 * after it was posted, so each one gives a lower bound, and the client's deadline is never too late.
 */
let clockOffsetMs = -Infinity;

function post(notice: Notice): void {
  port.postMessage(notice);
}

function start(key: number, assignment: Assignment): void {
  const loop = new KeepaliveLoop(assignment, {
    clockMs: () => leaseClockMs() + clockOffsetMs,
    ping: () => post({ type: "ping", key }),
    report: (report) => post({ type: "report", key, report }),
  });
  loops.set(key, loop);
  // An unexpected error ends the worker, which the client's thread then replaces.
  void loop.run().finally(() => loops.delete(key));
}

port.on("message", ({ command, postedAt }: Envelope) => {
  clockOffsetMs = Math.max(clockOffsetMs, postedAt - leaseClockMs());
  switch (command.type) {
    case "start":
      return start(command.key, command.assignment);
    case "update":
      return loops.get(command.key)?.learn(command.servers);
    case "stop":
      return loops.get(command.key)?.stop();
    case "pong":
      return loops.get(command.key)?.pong();
  }
});
parentPort?.postMessage("ready");
