import type { Socket } from "node:net";
import { monotonicMs } from "../clock.js";
import { CallError, connectionFailure, frameFailure } from "../rpc/call-error.js";
import { parseObject } from "../rpc/http.js";
import type { ErrorInfo } from "../rpc/messages.js";
import type { AdaptiveTimeout } from "../rpc/timeout.js";
import { setImmediate } from "../runtime.js";
import { startTimer } from "../timers.js";

const maxLineLength = 8 << 20;
/** Silence is counted in ticks of this length, so a blocked event loop adds nothing to it. */
const tickMs = 250;
/** How long the server may be quiet, while frames are unanswered, before it is probed. */
const probeAfterMs = 750;
/** A server that answers only probes is left after this many times the limit on silence. */
const stallFactor = 3;

/** A frame from the server. */
export interface ServerFrame {
  readonly id?: string;
  readonly error?: ErrorInfo;
  readonly queued?: object;
  readonly members?: { readonly addresses?: string[] };
  readonly attach?: object;
  readonly acquire?: object;
  readonly confirmRun?: object;
  readonly release?: object;
  readonly cancel?: object;
  readonly keepAlives?: object;
}

/** Receives what arrives on a connection. `Tag` identifies the frame that was sent. */
export interface FrameListener<Tag> {
  queued(tag: Tag): void;
  answered(tag: Tag, response: object): void;
  refused(tag: Tag, error: CallError): void;
  members(addresses: string[]): void;
  /** The first frame has arrived. */
  heard(): void;
  /** Called before each write. */
  writing(): void;
  /** The connection has failed, and is closed. */
  broken(error: CallError): void;
}

interface Sent<Tag> {
  /** Missing for the connection's own frames, whose failure ends it. */
  readonly tag: Tag | undefined;
  /** Whether an answer or a `queued` notice should follow promptly. */
  due: boolean;
}

/** One upgraded connection. It matches answers to frames, writes once per turn of the event loop, and notices a silent server. */
export class FrameConnection<Tag> {
  readonly #socket: Socket;
  readonly #name: string;
  readonly #timeout: AdaptiveTimeout;
  readonly #listener: FrameListener<Tag>;
  readonly #sent = new Map<number, Sent<Tag>>();
  #lastId = 0;
  #output = "";
  #input = "";
  #heard = false;
  #closed = false;
  #stopTicking: (() => void) | undefined;
  /** How many frames are due, and for how long none of them has been answered. */
  #due = 0;
  #stalledMs = 0;
  /** For how long nothing has arrived. */
  #quietMs = 0;
  #probe: { id: number; sentAt: number } | undefined;

  constructor(socket: Socket, name: string, timeout: AdaptiveTimeout, listener: FrameListener<Tag>) {
    this.#socket = socket;
    this.#name = name;
    this.#timeout = timeout;
    this.#listener = listener;
    socket.setNoDelay(true).setTimeout(0).setEncoding("utf8").unref();
    socket.on("data", (chunk: string) => this.#read(chunk));
    socket.on("error", (error) => this.fail(connectionFailure(name, error)));
    for (const event of ["end", "close"]) socket.on(event, () => this.fail(new CallError("network", `${name} closed the connection`)));
  }

  /** Sends a frame. `body` is its JSON text without the braces and the ID. */
  send(body: string, tag?: Tag): void {
    this.#due++;
    this.#write(body, { tag, due: true });
  }

  /** Asks whether the server still leads. It answers that without its disk or other members. */
  probe(): void {
    this.#probe ??= { id: this.#write('"keepAlives":{}', { tag: undefined, due: false }), sentAt: monotonicMs() };
  }

  /** Closes the connection, and tells the listener. */
  fail(error: CallError): void {
    if (this.#closed) return;
    this.close();
    this.#listener.broken(error);
  }

  close(): void {
    this.#closed = true;
    this.#stopTicking?.();
    this.#socket.destroy();
  }

  #write(body: string, sent: Sent<Tag>): number {
    const id = ++this.#lastId;
    this.#sent.set(id, sent);
    if (this.#output === "") setImmediate(this.#flush);
    this.#output += `{"id":"${id}",${body}}\n`;
    this.#stopTicking ??= startTimer(tickMs, this.#tick, { ref: false });
    return id;
  }

  readonly #flush = (): void => {
    if (!this.#closed) this.#listener.writing();
    if (!this.#closed) this.#socket.write(this.#output);
    this.#output = "";
  };

  #read(chunk: string): void {
    this.#quietMs = 0;
    let start = 0;
    for (let end; !this.#closed && (end = chunk.indexOf("\n", start)) >= 0; start = end + 1) {
      const frame = parseObject(this.#input + chunk.slice(start, end));
      this.#input = "";
      if (frame) this.#receive(frame);
      else this.fail(new CallError("network", `${this.#name} sent a malformed frame`));
    }
    this.#input += chunk.slice(start);
    if (this.#input.length > maxLineLength) this.fail(new CallError("network", `${this.#name} sent an oversized frame`));
  }

  #receive(frame: ServerFrame): void {
    if (!this.#heard) this.#listener.heard();
    this.#heard = true;
    if (frame.members) return this.#listener.members(frame.members.addresses ?? []);
    const id = Number(frame.id ?? 0);
    const error = frame.error && frameFailure(this.#name, frame.error);
    if (id === 0 && error) return this.fail(new CallError("network", error.message, error.info));
    const sent = this.#sent.get(id);
    const response = frame.acquire ?? frame.confirmRun ?? frame.release ?? frame.cancel ?? frame.attach ?? frame.keepAlives;
    if (!sent || !(response ?? error ?? frame.queued)) return;
    if (sent.due) {
      sent.due = false;
      this.#due--;
      this.#stalledMs = 0;
    }
    if (!frame.queued) this.#sent.delete(id);
    if (sent.tag === undefined) this.#receiveOwn(id, error);
    else if (response) this.#listener.answered(sent.tag, response);
    else if (error) this.#listener.refused(sent.tag, error);
    else this.#listener.queued(sent.tag);
  }

  #receiveOwn(id: number, error: CallError | undefined): void {
    if (error) return this.fail(error);
    if (id !== this.#probe?.id) return;
    // While frames are due, the limit may have grown because of a slow disk, which a probe does not show.
    if (this.#due === 0) this.#timeout.answered(monotonicMs() - this.#probe.sentAt);
    this.#probe = undefined;
  }

  readonly #tick = (): void => {
    if (this.#sent.size === 0) {
      this.#stopTicking = undefined;
      this.#quietMs = 0;
      return;
    }
    this.#stopTicking = startTimer(tickMs, this.#tick, { ref: false });
    this.#quietMs += tickMs;
    if (this.#due > 0) this.#stalledMs += tickMs;
    const limitMs = this.#timeout.ms;
    if (this.#quietMs > probeAfterMs + limitMs || this.#stalledMs > probeAfterMs + stallFactor * limitMs) {
      this.#timeout.expired(limitMs);
      this.fail(new CallError("timeout", `${this.#name} did not answer within ${Math.max(this.#quietMs, this.#stalledMs)} ms`));
    } else if (this.#quietMs >= probeAfterMs) {
      this.probe();
    }
  };
}
