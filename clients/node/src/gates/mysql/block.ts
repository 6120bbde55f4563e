import type { Cancellation } from "../../cancellation.js";
import type { Fenced } from "../gate.js";
import type { Handle } from "../sql/handle.js";
import type { Checkout, Connections, MySQLConnection } from "./connections.js";
import { isConflict, isDisconnect } from "./driver-errors.js";
import { restrict } from "./handle.js";
import { JoinedBlock } from "./joined-block.js";

/** A fenced block on a connection of mysql2. If it fails, closing the connection leaves the tokens. */
export class MySQLBlock<Connection extends MySQLConnection> extends JoinedBlock<Connection> {
  readonly #connections: Connections<Connection>;
  readonly #isolation: string | undefined;
  #checkout!: Checkout<Connection>;
  /** The first error of a statement that the callback did not wait for. */
  #unseenFailure: unknown;

  constructor(connections: Connections<Connection>, fenced: Fenced | Iterable<Fenced>, isolation: string | undefined) {
    super(fenced, { isDisconnect, beginsOnOpen: true, explainSilence: () => connections.explainSilence() });
    this.#connections = connections;
    this.#isolation = isolation;
  }

  protected transact(body: (tx: Connection) => Promise<unknown>): Promise<void> {
    return this.#connections.use(this.abandoned, async (checkout) => {
      this.#checkout = checkout;
      await body(checkout.connection);
      this.committing = true;
      await checkout.finish("COMMIT");
    });
  }

  protected async open(): Promise<void> {
    await this.#checkout.begin(this.lock, this.#isolation);
    await this.#connections.safety.checkInBlock(this.#checkout.send, this.calls.firstToken);
    await this.calls.enter(this.#connections.locations, this.#checkout.send);
  }

  protected handleOf(tx: Connection): Handle<Connection> {
    const onFailure = (error: unknown): void => {
      if (isConflict(error)) this.conflict = error;
      if (this.guard.sealed) this.#unseenFailure ??= error;
    };
    return { tx: restrict(tx, { guard: this.guard, broken: this.#checkout.broken, onFailure }) };
  }

  protected async close(): Promise<void> {
    await this.#checkout.seal(this.calls.finish, this.lock);
    // Only now have all statements of the callback ended. MySQL would commit those that succeeded.
    this.requireCommittable();
    if (this.#unseenFailure !== undefined) throw this.aborted("a statement failed after the callback had returned", this.#unseenFailure);
  }

  protected async prepareRollback(_: Connection, error: unknown): Promise<boolean> {
    return isDisconnect(error) && !(await this.#checkout.succeeds("DO 0"));
  }

  protected announce(late: Cancellation): Promise<void> {
    return this.#connections.use(late, async (checkout) => {
      await checkout.begin(this.lock);
      await this.calls.announce(checkout.send);
      await checkout.finish("COMMIT");
    });
  }

  protected probe(late: Cancellation): Promise<void> {
    return this.#connections.use(late, async (checkout) => {
      await this.calls.requireUnwritten(checkout.send);
      await checkout.begin(this.lock);
      await this.calls.carry(checkout.send);
      await checkout.finish("ROLLBACK");
    });
  }
}
