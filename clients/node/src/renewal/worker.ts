// The entry point of the renewal worker. The build embeds it in the library as a string.
import { type MessagePort, parentPort, workerData } from "node:worker_threads";
import { KeepaliveLoop } from "./keepalive.js";
import type { Assignment, Command, Notice } from "./protocol.js";

const port = workerData as MessagePort;
const loops = new Map<number, KeepaliveLoop>();

function post(notice: Notice): void {
  port.postMessage(notice);
}

function start(key: number, assignment: Assignment): void {
  const loop = new KeepaliveLoop(assignment, {
    ping: () => post({ type: "ping", key }),
    report: (report) => post({ type: "report", key, report }),
  });
  loops.set(key, loop);
  // An unexpected error ends the worker, which the client's thread then replaces.
  void loop.run().finally(() => loops.delete(key));
}

port.on("message", (command: Command) => {
  switch (command.type) {
    case "start":
      return start(command.key, command.assignment);
    case "stop":
      return loops.get(command.key)?.stop();
    case "pong":
      return loops.get(command.key)?.pong();
  }
});
parentPort?.postMessage("ready");
