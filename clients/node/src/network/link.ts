import type { Assignment } from "../renewal/protocol.js";
import { type Renewable, type Renewal, renewer } from "../renewal/renewer.js";
import type { SessionRef } from "../rpc/messages.js";
import type { Service } from "../rpc/service.js";
import { queueMicrotask } from "../runtime.js";
import type { Link, Report, Request, SessionListener } from "../transport.js";
import { Attachment, FramesChannel } from "./frames-channel.js";
import { UnaryChannel } from "./unary-channel.js";
import type { Upgrader } from "./upgrader.js";

/** Connects one session to the service: the worker renews it, and frames or else unary calls carry its requests. */
export class NetworkLink implements Link, Renewable {
  readonly renewal: Renewal;
  readonly #service: Service;
  readonly #upgrader: Upgrader;
  readonly #attachment: Attachment;
  readonly #listener: SessionListener;
  readonly #onClose: () => void;
  #channel: FramesChannel | UnaryChannel;
  #renewalFailed = false;
  /** Whether frames have failed for this session, although the upgrade succeeded. */
  #unaryOnly = false;

  constructor(service: Service, upgrader: Upgrader, session: SessionRef, listener: SessionListener, onClose: () => void) {
    this.#service = service;
    this.#upgrader = upgrader;
    this.#attachment = new Attachment(session);
    this.#listener = listener;
    this.#onClose = onClose;
    this.renewal = renewer.add(this);
    this.#channel = upgrader.promising ? this.#useFrames() : this.#useUnary([]);
  }

  send(request: Request): void {
    if (this.#channel instanceof UnaryChannel && this.#channel.idle && !this.#unaryOnly && this.#upgrader.promising) {
      this.#channel.close();
      this.#channel = this.#useFrames();
    }
    this.#channel.send(request);
  }

  resend(request: Request): void {
    this.#channel.resend(request);
  }

  withdraw(request: Request): void {
    this.#channel.withdraw(request);
  }

  isHeldBack(request: Request): boolean {
    return this.#channel.isHeldBack(request);
  }

  poll(): void {
    renewer.drain();
  }

  close(): void {
    this.renewal.stop();
    this.#channel.close();
    this.#onClose();
  }

  assignment(): Assignment {
    const { servers, http, timing } = this.#service;
    const { session } = this.#attachment;
    return { session, servers: servers.knowledge(), credentials: http.credentials.source(), timing, renewedAt: this.#listener.renewedAt };
  }

  apply(report: Report): void {
    // The server that failed the keepalives may also be the one that has the requests.
    if (report.type === "renewed" && this.#renewalFailed) this.#channel.check();
    this.#renewalFailed = report.type === "failed";
    this.#listener.apply(report);
  }

  #useFrames(): FramesChannel {
    return new FramesChannel(this.#service, this.#upgrader, this.#attachment, {
      connected: () => this.#listener.connected(),
      sessionLost: () => this.#listener.apply({ type: "ended" }),
      unsupported: (pending) => {
        this.#unaryOnly = this.#upgrader.promising;
        this.#channel = this.#useUnary(pending);
      },
    });
  }

  #useUnary(pending: readonly Request[]): UnaryChannel {
    const channel = new UnaryChannel(this.#service, this.#attachment.session);
    for (const request of pending) channel.send(request);
    queueMicrotask(() => this.#listener.connected());
    return channel;
  }
}
