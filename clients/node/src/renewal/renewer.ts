import { MessageChannel, type MessagePort, Worker, receiveMessageOnPort } from "node:worker_threads";
import { UnavailableError, messageOf } from "../errors.js";
import type { Assignment, Command, Notice, Report } from "./protocol.js";

/** The bundled text of worker.ts, which the build defines. */
declare const WORKER_SOURCE: string;

const restartDelayMs = 50;

/** A session, as the renewer sees it. */
export interface Renewable {
  assignment(): Assignment;
  apply(report: Report): void;
}

/** Runs the worker thread that sends keepalives, so that a blocked event loop does not delay them. */
class Renewer {
  readonly #sessions = new Map<number, Renewable>();
  #nextKey = 0;
  #port: MessagePort | undefined;
  #ready: Promise<void> | undefined;

  /** Starts the worker unless it is running. */
  async start(): Promise<void> {
    try {
      await (this.#ready ??= this.#spawn());
    } catch (cause) {
      this.#ready = undefined;
      throw new UnavailableError(`cannot start the worker thread that renews leases: ${messageOf(cause)}`, { cause });
    }
  }

  /** Begins to renew a session. The result stops that. */
  add(session: Renewable): () => void {
    const key = this.#nextKey++;
    this.#sessions.set(key, session);
    this.#post({ type: "start", key, assignment: session.assignment() });
    if (!this.#ready) this.#restart();
    return () => {
      this.#sessions.delete(key);
      this.#post({ type: "stop", key });
    };
  }

  /** Applies the reports that the event loop has not delivered yet. */
  drain(): void {
    for (let next; this.#port && (next = receiveMessageOnPort(this.#port)); ) {
      this.#receive(next.message as Notice);
    }
  }

  #post(command: Command): void {
    this.#port?.postMessage(command);
  }

  #receive(notice: Notice): void {
    if (notice.type === "report") {
      this.#sessions.get(notice.key)?.apply(notice.report);
    } else {
      // Only the event loop may answer. A hung loop that calls check() also drains pings.
      setImmediate(() => this.#post({ type: "pong", key: notice.key }));
    }
  }

  #spawn(): Promise<void> {
    return new Promise((resolve, reject) => {
      const { port1: port, port2 } = new MessageChannel();
      // The application's loaders, preloaded modules and --input-type must not apply to the worker.
      const env = { ...process.env, NODE_OPTIONS: "" };
      const worker = new Worker(WORKER_SOURCE, { eval: true, execArgv: [], env, workerData: port2, transferList: [port2] });
      worker.once("message", () => {
        worker.unref();
        resolve();
      });
      worker.on("error", (error) => {
        process.emitWarning(`the worker thread that renews leases failed: ${messageOf(error)}`, "HoldfastWarning");
        reject(error);
      });
      worker.on("exit", () => {
        reject(new Error("it exited"));
        this.drain();
        this.#port = this.#ready = undefined;
        this.#restart();
      });
      port.on("message", (notice: Notice) => this.#receive(notice));
      port.unref();
      this.#port = port;
      for (const [key, session] of this.#sessions) this.#post({ type: "start", key, assignment: session.assignment() });
    });
  }

  /** Replaces a dead worker. If that keeps failing, the sessions expire at their deadlines. */
  #restart(): void {
    setTimeout(() => {
      if (this.#sessions.size > 0) this.start().catch(() => this.#restart());
    }, restartDelayMs).unref();
  }
}

/** The renewer that all clients of this thread share. */
export const renewer = new Renewer();
