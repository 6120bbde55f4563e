// Lets one request answer for all that ask the same about a key. A run that refuses one of them also refuses those that
// had begun before it was sent. So each gets an answer that it could have got itself.
import type { Request } from "../transport.js";
import type { Answer } from "./protocol.js";

type Send = () => Promise<Answer<"calls">>;

/** The requests with one question. */
interface Group {
  askers: number;
  /** How many attempts they have made. */
  sent: number;
  /** The last answer that is about the key and not about its request, and the number of that attempt. */
  shared?: { readonly answer: Answer<"calls">; readonly attempt: number };
}

/** One request among its duplicates. */
export interface Asker extends Disposable {
  /** Calls `send` in its turn, unless a duplicate has its answer by then. The request must have no row. */
  ask(send: Send, inTurn: (send: Send) => Promise<Answer<"calls">>): Promise<Answer<"calls">>;
}

/** A session's unanswered requests with a key. */
export class Duplicates {
  readonly #groups = new Map<string, Group>();

  join({ body }: Request<"Acquire">): Asker {
    const { lock, onceFor, waitForever, retryFailed, awaitOutcome, rememberMs } = body;
    const question = JSON.stringify([lock, onceFor, waitForever, retryFailed, awaitOutcome, rememberMs]);
    const group = this.#groups.get(question) ?? { askers: 0, sent: 0 };
    this.#groups.set(question, group);
    group.askers++;
    const sentAtJoin = group.sent;
    return {
      ask: (send, inTurn) => {
        const sentAtAsk = group.sent;
        return inTurn(async () => {
          const { shared } = group;
          // A refusal is final. That the key is still running must be news, because the caller's wait may be ending.
          const sentBefore = shared?.answer.state === "used" ? sentAtJoin : sentAtAsk;
          if (shared && shared.attempt > sentBefore) return shared.answer;
          const attempt = ++group.sent;
          const answer = await send();
          if (answer.state === "used" || answer.state === "running") group.shared = { answer, attempt };
          return answer;
        });
      },
      [Symbol.dispose]: () => {
        group.askers--;
        if (group.askers === 0) this.#groups.delete(question);
      },
    };
  }
}
