// What a session does with the tables of jobs.
import type { Cancellation } from "../cancellation.js";
import { CallError } from "../rpc/call-error.js";
import { warn } from "../warning.js";
import { setUp } from "./errors.js";
import type { RunRow } from "./protocol.js";
import type { Queries } from "./queries.js";

/** Each session looks at the tables again, because a restore can bring back older ones. */
export class JobTables {
  #limitsHolds = false;
  #readsOrigins = false;

  constructor(private readonly queries: Queries) {}

  /** Throws unless the database can enforce a maximum hold. It installs the engine if a restore has changed that during the session. */
  async requireHoldLimits(cancellation: Cancellation): Promise<void> {
    while (!this.#limitsHolds) {
      const { obstacle, is_installed: isInstalled } = await this.queries.run("hold limits", {}, cancellation);
      if (obstacle) throw new CallError("invalid", `maxHoldMs is not available, because ${obstacle}: ${setUp}`);
      if (isInstalled) this.#limitsHolds = true;
      else await this.queries.install(cancellation);
    }
  }

  /** Warns if the run that has used a key belongs to another schema. It never rejects, because the key is used in any case. */
  async warnOfOtherSchema(lock: string, run: RunRow, cancellation: Cancellation): Promise<void> {
    const { queries } = this;
    try {
      this.#readsOrigins ||= (await queries.run("origin rights", {}, cancellation)).may_read;
      if (!this.#readsOrigins) return;
      const { schemas } = await queries.run("other schema", { lock, number: run.Grant, origin: queries.origin }, cancellation);
      if (!schemas) return;
      const [job, own, other] = [lock, schemas.own, schemas.run].map((name) => JSON.stringify(name));
      const cause = `job ${job} is skipped in schema ${own} because of a run in schema ${other}: all schemas of a database share its locks`;
      warn(`${cause}; if these are two environments, give their jobs different names`);
    } catch {
      this.#readsOrigins = false;
    }
  }
}
