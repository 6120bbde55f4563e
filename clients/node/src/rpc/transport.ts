import http from "node:http";
import https from "node:https";
import { createSecureContext } from "node:tls";
import type { Cancellation } from "../cancellation.js";
import { type Address, formatAddress } from "../config/addresses.js";
import type { Credentials, RotatingCredentials } from "../config/credentials.js";
import { CallError, connectionFailure, responseFailure } from "./call-error.js";
import { type Method, type RequestOf, type ResponseOf, pathOf, requiredFields } from "./messages.js";

const maxResponseLength = 4 << 20;

/** One attempt of a call. */
export interface Attempt {
  /** An index into the addresses. */
  readonly server: number;
  readonly timeoutMs: number;
  readonly cancellation: Cancellation;
  /** Lets the process exit during the attempt. */
  readonly background?: boolean;
}

/** Sends single calls over pooled connections. Each thread has its own. */
export class Transport {
  readonly #agents = new Map<Credentials, http.Agent>();

  constructor(
    readonly addresses: readonly Address[],
    readonly credentials: RotatingCredentials,
  ) {}

  /** Rejects with a {@link CallError}, or with the reason of the cancellation. */
  async send<M extends Method>(method: M, request: RequestOf<M>, attempt: Attempt): Promise<ResponseOf<M>> {
    const body = JSON.stringify(request);
    const first = this.credentials.current();
    try {
      const response = await this.#post(method, body, first, attempt);
      this.credentials.confirm(first);
      return response;
    } catch (error) {
      const second = error instanceof CallError && error.rejectsCredentials && this.credentials.alternativeTo(first);
      if (!second) throw error;
      const response = await this.#post(method, body, second, attempt);
      this.credentials.confirm(second, first);
      return response;
    }
  }

  /** Closes the connections that no call is using. */
  closeIdle(): void {
    for (const [credentials, agent] of this.#agents) {
      for (const sockets of Object.values(agent.freeSockets)) sockets?.forEach((socket) => socket.destroy());
      if (Object.keys(agent.sockets).length === 0 && this.#agents.size > 2) this.#agents.delete(credentials);
    }
  }

  #agent(credentials: Credentials): http.Agent {
    let agent = this.#agents.get(credentials);
    if (!agent) {
      this.closeIdle();
      agent = createAgent(credentials);
      this.#agents.set(credentials, agent);
    }
    return agent;
  }

  #post<M extends Method>(method: M, body: string, credentials: Credentials, attempt: Attempt): Promise<ResponseOf<M>> {
    return new Promise((resolve, reject) => {
      attempt.cancellation.throwIfCancelled();
      const address = this.addresses[attempt.server]!;
      const name = formatAddress(address);
      const headers: http.OutgoingHttpHeaders = { "content-type": "application/json", "content-length": Buffer.byteLength(body) };
      if (credentials.token) headers.authorization = `Bearer ${credentials.token}`;
      const request = (credentials.ca ? https : http).request({
        host: address.host,
        port: address.port,
        method: "POST",
        path: pathOf(method),
        headers,
        agent: this.#agent(credentials),
      });

      const finish = (): void => {
        clearTimeout(timer);
        unsubscribe();
      };
      const fail = (reason: unknown): void => {
        finish();
        reject(reason);
        request.destroy();
      };
      const unsubscribe = attempt.cancellation.subscribe(fail);
      const timer = setTimeout(() => {
        fail(new CallError("timeout", `${name} did not answer within ${Math.round(attempt.timeoutMs)} ms`));
        this.closeIdle(); // Whatever silenced this connection has probably silenced them too.
      }, attempt.timeoutMs);
      if (attempt.background) {
        timer.unref();
        request.on("socket", (socket) => socket.unref());
      }

      request.on("error", (error) => fail(connectionFailure(name, error)));
      request.on("response", (response) => {
        let text = "";
        response.setEncoding("utf8");
        response.on("error", (error) => fail(connectionFailure(name, error)));
        response.on("data", (chunk: string) => {
          text += chunk;
          if (text.length > maxResponseLength) fail(new CallError("wrong-address", `${name} sent an oversized response`));
        });
        response.on("end", () => {
          finish();
          const json = parseObject(text);
          const required = requiredFields[method];
          if (response.statusCode === 200 && json && (!required || required in json)) resolve(json);
          else reject(responseFailure(name, response.statusCode ?? 0, text, json));
        });
      });
      request.end(body);
    });
  }
}

function createAgent({ ca, cert, key }: Credentials): http.Agent {
  if (!ca) return new http.Agent({ keepAlive: true });
  // Like the holdfast command, trust an intermediate authority without its root.
  const secureContext = createSecureContext({ ca, cert, key, allowPartialTrustChain: true });
  return new https.Agent({ keepAlive: true, secureContext, rejectUnauthorized: true });
}

function parseObject(text: string): object | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}
