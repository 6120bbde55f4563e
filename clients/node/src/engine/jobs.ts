// What a session does with the tables of jobs.
import type { Cancellation } from "../cancellation.js";
import { CallError } from "../rpc/call-error.js";
import { setUp } from "./errors.js";
import type { Answers, RunRow } from "./protocol.js";
import type { Queries } from "./queries.js";

/** The most runs whose origin is remembered. All are forgotten when another is added. */
const maxOwnRuns = 256;

/** Each session looks at the tables again, because a restore can bring back older ones. */
export class JobTables {
  /** The checks of runs, by number and lock, so that the duplicates of a run share one. */
  readonly #checks = new Map<string, Promise<void>>();
  #limitsHolds = false;
  #origin: Promise<Answers["origin"]> | undefined;

  constructor(
    private readonly queries: Queries,
    private readonly closed: Cancellation,
  ) {}

  /** Throws unless the database can enforce a maximum hold. It installs the engine if a restore has changed that during the session. */
  async requireHoldLimits(cancellation: Cancellation): Promise<void> {
    while (!this.#limitsHolds) {
      const { obstacle, is_installed: isInstalled } = await this.queries.run("hold limits", {}, cancellation);
      if (obstacle) throw new CallError("invalid", `maxHoldMs is not available, because ${obstacle}: ${setUp}`);
      if (isInstalled) this.#limitsHolds = true;
      else await this.queries.install(cancellation);
    }
  }

  /** Returns what identifies the application in its runs. The session's calls share one read. */
  origin(cancellation: Cancellation): Promise<Answers["origin"]> {
    const { queries, closed } = this;
    const attempt = () => queries.run("origin", { schema: queries.schema }, closed);
    if (!this.#origin) {
      this.#origin = queries.retry(attempt, closed, { hasSession: true, warns: true });
      this.#origin.catch(() => (this.#origin = undefined));
    }
    return cancellation.race(this.#origin);
  }

  /** Throws unless the run that has used a key is this application's. Otherwise staging's run would pass for production's. */
  checkSchema(lock: string, run: RunRow, cancellation: Cancellation): Promise<void> {
    const id = `${run.Grant} ${lock}`;
    let check = this.#checks.get(id);
    if (!check) {
      if (this.#checks.size >= maxOwnRuns) this.#checks.clear();
      check = this.#compareSchemas(lock, run, this.closed);
      check.catch(() => this.#checks.delete(id));
      this.#checks.set(id, check);
    }
    return cancellation.race(check);
  }

  async #compareSchemas(lock: string, run: RunRow, cancellation: Cancellation): Promise<void> {
    const { origin, may_read: mayRead } = await this.origin(cancellation);
    if (!mayRead) return;
    const attempt = () => this.queries.run("other schema", { lock, number: run.Grant, origin }, cancellation);
    const { schemas } = await this.queries.retry(attempt, cancellation, { hasSession: true });
    if (!schemas) return;
    const [job, own, other] = [lock, schemas.own, schemas.run].map((name) => JSON.stringify(name));
    throw new CallError(
      "invalid",
      `job ${job} has not run in schema ${own}, because a run in schema ${other} has its key, and all schemas of a database share its locks: ` +
        "give two environments different lock names, or put the same schema parameter into both addresses of one application",
    );
  }
}
