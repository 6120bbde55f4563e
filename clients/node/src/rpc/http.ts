import http from "node:http";
import https from "node:https";
import { type Socket, isIP } from "node:net";
import { type SecureContext, createSecureContext } from "node:tls";
import { domainToASCII } from "node:url";
import type { Cancellation } from "../cancellation.js";
import { type Address, formatAddress } from "../config/addresses.js";
import type { Credentials, RotatingCredentials } from "../config/credentials.js";
import { startTimeout } from "../timers.js";
import { CallError, connectionFailure, responseFailure } from "./call-error.js";
import { type Method, type RequestOf, type ResponseOf, pathOf, requiredFields } from "./messages.js";

const maxResponseLength = 4 << 20;
const framesProtocol = "holdfast-frames/1";
/** The other calls, and the upgrade, can succeed with a token that the service does not know. */
const checksToken = new Set<Method>(["OpenSession", "KeepAlive", "Acquire", "SignToken", "GetLock"]);

/** An address, and one of the IP addresses of its host. */
export interface Endpoint extends Address {
  readonly ip: string;
}

/** One attempt of a call. */
export interface Attempt {
  readonly endpoint: Endpoint;
  /** The service that the call is meant for. Servers of other services refuse it. */
  readonly incarnation: string | undefined;
  readonly timeoutMs: number;
  readonly cancellation: Cancellation;
}

/** A connection that now carries frames. */
export interface Upgraded {
  readonly socket: Socket;
  readonly credentials: Credentials;
}

interface Message {
  readonly method: "GET" | "POST";
  readonly path: string;
  readonly headers: http.OutgoingHttpHeaders;
  readonly body?: string;
}

type Reply = { socket: Socket } | { socket?: undefined; status: number; fromService: boolean; text: string };

/** Sends single HTTP requests over pooled connections. Its methods reject with a {@link CallError}, or on cancellation. */
export class HttpClient {
  readonly #agents = new Map<Credentials, http.Agent>();

  constructor(readonly credentials: RotatingCredentials) {}

  call<M extends Method>(method: M, request: RequestOf<M>, attempt: Attempt): Promise<ResponseOf<M>> {
    const body = JSON.stringify(request);
    const headers = { "content-type": "application/json", "content-length": Buffer.byteLength(body) };
    return this.#authenticated(async (credentials) => {
      const name = formatAddress(attempt.endpoint);
      const reply = await this.#exchange({ method: "POST", path: pathOf(method), headers, body }, credentials, attempt);
      if (reply.socket) {
        reply.socket.destroy();
        throw responseFailure(name, 101, "", undefined);
      }
      const json = parseObject(reply.text);
      const required = requiredFields[method];
      if (reply.status !== 200 || !json || (required && !(required in json))) throw responseFailure(name, reply.status, reply.text, json);
      if (checksToken.has(method)) this.credentials.confirm(credentials);
      return json;
    });
  }

  /**
   * Asks for a connection that carries frames. Any answer but the service's own fails as `unsupported`.
   *
   * @param unreached - The address of a leader that could not be reached, so that a follower forwards the frames.
   */
  upgrade(attempt: Attempt, unreached: string | undefined): Promise<Upgraded> {
    const headers: http.OutgoingHttpHeaders = { connection: "Upgrade", upgrade: framesProtocol, "holdfast-members": "1" };
    if (unreached !== undefined) headers["holdfast-unreached"] = unreached;
    return this.#authenticated(async (credentials) => {
      const name = formatAddress(attempt.endpoint);
      const reply = await this.#exchange({ method: "GET", path: "/v1/frames", headers }, credentials, attempt);
      if (reply.socket) return { socket: reply.socket, credentials };
      if (reply.fromService) throw responseFailure(name, reply.status, reply.text, parseObject(reply.text));
      throw new CallError("unsupported", `${name} answered the upgrade with HTTP ${reply.status}`);
    });
  }

  /** Closes the connections that no call is using. */
  closeIdle(): void {
    for (const [credentials, agent] of this.#agents) {
      for (const sockets of Object.values(agent.freeSockets)) sockets?.slice().forEach((socket) => socket.destroy());
      if (Object.keys(agent.sockets).length === 0 && this.#agents.size > 2) this.#agents.delete(credentials);
    }
  }

  /** Sends with the current credentials, and after a rejection with the other ones of a rotation. */
  async #authenticated<T>(send: (credentials: Credentials) => Promise<T>): Promise<T> {
    const first = this.credentials.current();
    try {
      return await send(first);
    } catch (error) {
      const second = error instanceof CallError && error.rejectsCredentials && this.credentials.alternativeTo(first);
      if (!second) throw error;
      const response = await send(second);
      this.credentials.prefer(second);
      return response;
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

  #request({ method, path, headers: own }: Message, credentials: Credentials, { endpoint, incarnation }: Attempt): http.ClientRequest {
    const servername = isIP(endpoint.host) ? undefined : domainToASCII(endpoint.host);
    const headers: http.OutgoingHttpHeaders = { ...own, host: formatAddress({ host: servername ?? endpoint.host, port: endpoint.port }) };
    if (credentials.token) headers.authorization = `Bearer ${credentials.token}`;
    if (incarnation) headers["holdfast-incarnation"] = incarnation;
    // Connecting by IP address keeps the call out of the thread pool that resolves names.
    const options = { host: endpoint.ip, port: endpoint.port, servername, method, path, headers, agent: this.#agent(credentials) };
    return (credentials.ca ? https : http).request(options);
  }

  #exchange(message: Message, credentials: Credentials, attempt: Attempt): Promise<Reply> {
    return new Promise((resolve, reject) => {
      attempt.cancellation.throwIfCancelled();
      const name = formatAddress(attempt.endpoint);
      const request = this.#request(message, credentials, attempt);
      const finish = (): void => {
        stopTimeout();
        unsubscribe();
      };
      const fail = (reason: unknown): void => {
        finish();
        reject(reason);
        request.destroy();
      };
      const unsubscribe = attempt.cancellation.subscribe(fail);
      const stopTimeout = startTimeout(attempt.timeoutMs, () => {
        fail(new CallError("timeout", `${name} did not answer within ${Math.round(attempt.timeoutMs)} ms`));
        this.closeIdle(); // Whatever silenced this connection has probably silenced them too.
      });

      request.on("socket", (socket) => socket.unref());
      request.on("error", (error) => fail(connectionFailure(name, error)));
      request.on("upgrade", (response, socket, head) => {
        finish();
        socket.on("error", () => {}); // The new owner sees it closed.
        if (head.length > 0) socket.unshift(head);
        if (response.headers.upgrade === framesProtocol) return resolve({ socket });
        socket.destroy();
        resolve({ status: 101, fromService: false, text: "" });
      });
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
          resolve({ status: response.statusCode ?? 0, fromService: "holdfast-error-kind" in response.headers, text });
        });
      });
      request.end(message.body);
    });
  }
}

const maxSecureContexts = 8;
/** Loading a system's authorities takes long, and the worker has a client for each session. */
const secureContexts = new Map<string, SecureContext>();

function createAgent({ ca, cert, key }: Credentials): http.Agent {
  if (!ca) return new http.Agent({ keepAlive: true });
  const content = [ca, cert, key].join();
  // Like the holdfast command, trust an intermediate authority without its root.
  const secureContext = secureContexts.get(content) ?? createSecureContext({ ca, cert, key, allowPartialTrustChain: true });
  if (secureContexts.size >= maxSecureContexts) secureContexts.clear();
  secureContexts.set(content, secureContext);
  return new https.Agent({ keepAlive: true, secureContext, rejectUnauthorized: true });
}

/** Parses JSON text, and returns nothing unless it is an object. */
export function parseObject(text: string): object | undefined {
  try {
    const value: unknown = JSON.parse(text);
    return typeof value === "object" && value !== null ? value : undefined;
  } catch {
    return undefined;
  }
}
