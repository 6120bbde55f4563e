import { invalid } from "../../validate.js";

/** The column in which a statement of the gate returns its JSON. */
export const answerColumn = "holdfast";

/** The answer of {@link Statements.describeTransaction}. */
export interface TransactionFacts {
  xid: string;
  /** Whether its commit waits for standbys. */
  synchronous: boolean;
}

/** The answer of {@link Statements.describeServer}. */
export interface ServerFacts {
  microseconds: string;
  /** The end of the flushed WAL. */
  position: string;
  /** The setting `synchronous_standby_names`. */
  standbys: string;
}

/** The answer of {@link Statements.status}. */
export interface CommitFacts {
  status: "committed" | "aborted" | "in progress" | null;
  position: string;
}

/** The answer of {@link Statements.replication}. */
export interface ReplicationFacts {
  standbys: string;
  /** The number of standbys that have the position, or whose progress is hidden. */
  count: number;
  /** Whether the role lacks `pg_read_all_stats`, and sees only that standbys are connected. */
  hidden: boolean;
}

/** The SQLSTATE with which {@link Statements.requireBegunAfter} fails. It is active_sql_transaction. */
export const lockInsideState = "25001";

/** The gate's SQL. Values are literals, because placeholders differ between libraries. Avoid `?` and `$` for the same reason. */
export class Statements {
  readonly #schema: string;

  constructor(
    readonly schemaName: string,
    readonly idleTimeoutMs: number,
  ) {
    if (typeof schemaName !== "string" || !/^[^\0]+$/.test(schemaName)) throw invalid("schema", schemaName, "the name of a schema");
    this.#schema = `"${schemaName.replaceAll('"', '""')}"`;
  }

  /** Fails with 25001 in a savepoint, and after any query of the transaction. */
  readonly requireOutermost = "SET TRANSACTION NOT DEFERRABLE";

  readonly describeServer = answer(`
    'microseconds', (extract(epoch FROM clock_timestamp()) * 1e6)::bigint::text,
    'position', pg_current_wal_flush_lsn()::text,
    'standbys', current_setting('synchronous_standby_names')`);

  arm(token: string): string {
    return `CALL ${this.#schema}.holdfast_arm(${literal(token)})`;
  }

  /** Adds tokens to the transaction. The guard of release 0.1.0 queues no check for the commit, so this does. */
  carry(tokens: readonly string[]): string {
    const schema = this.#schema;
    return `DO ${literal(`
      DECLARE
        offered text;
        place tid;
      BEGIN
        FOREACH offered IN ARRAY ARRAY[${tokens.map(literal).join(", ")}] LOOP
          PERFORM ${schema}.holdfast_carry(offered, '${this.idleTimeoutMs} ms');
          CONTINUE WHEN current_setting('holdfast.deferred', true) = current_setting('holdfast.token')
            OR current_setting('transaction_read_only')::boolean;
          INSERT INTO ${schema}.holdfast_gate_step (lock, domain, slot, token)
          SELECT g.lock, j.its_domain, j.its_slot, coalesce(j.seen, '')
          FROM ${schema}.holdfast_gate AS g, ${schema}.holdfast_guard_judge(g.lock, offered, false) AS j
          WHERE g.lock = (${schema}.holdfast_guard_parse(offered)).lock
          RETURNING ctid INTO place;
          DELETE FROM ${schema}.holdfast_gate_step WHERE ctid = place;
        END LOOP;
      END`)}`;
  }

  /** Fails if the transaction began before a reading of the server's clock. */
  requireBegunAfter(microseconds: string): string {
    return `DO ${literal(`
      BEGIN
        IF extract(epoch FROM transaction_timestamp()) * 1e6 < ${literal(microseconds)}::bigint THEN
          RAISE EXCEPTION 'holdfast: the gate was armed after the transaction began' USING ERRCODE = '${lockInsideState}';
        END IF;
      END`)}`;
  }

  /**
   * Fails with ZHF04 unless an earlier statement of this transaction carried a token, and
   * the transaction is `xid`, if that is given. It also unhides the commit's warnings.
   */
  describeTransaction(xid?: string): string {
    const expected = xid === undefined ? "split_part(current_setting('holdfast.token', true), ' ', 1)" : literal(xid);
    return answer(`
      'xid', CASE WHEN pg_current_xact_id_if_assigned()::text = ${expected}
        THEN pg_current_xact_id()::text ELSE ${this.#schema}.holdfast_gate_astray() END,
      'messages', set_config('client_min_messages', 'warning', true),
      'synchronous', current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') NOT IN ('off', 'local')`);
  }

  status(xid: string): string {
    return answer(`'status', pg_xact_status(${literal(xid)}::xid8), 'position', pg_current_wal_flush_lsn()::text`);
  }

  replication(position: string): string {
    const columns = `'standbys', current_setting('synchronous_standby_names'), 'count', count(*), 'hidden', coalesce(bool_or(state IS NULL), false)`;
    return `${answer(columns)} FROM pg_stat_replication WHERE state IS NULL OR sync_priority > 0
      AND CASE current_setting('synchronous_commit') WHEN 'remote_write' THEN write_lsn ELSE flush_lsn END >= ${literal(position)}::pg_lsn`;
  }

  /** Writes WAL without blocking anyone, so that its commit waits until the standbys have all earlier commits. */
  barrier(token: string): string {
    return `SELECT lock FROM ${this.#schema}.holdfast_gate WHERE lock = (${this.#schema}.holdfast_guard_parse(${literal(token)})).lock FOR KEY SHARE`;
  }

  /** Fails with the refusal of a token, if there is one. */
  judge(token: string): string {
    return `${answer("'armed', j.seen IS NOT NULL")}
      FROM ${this.#schema}.holdfast_guard_parse(${literal(token)}) AS p, ${this.#schema}.holdfast_guard_judge(p.lock, ${literal(token)}, false) AS j`;
  }
}

/** One column of text is what every library returns unchanged. */
function answer(keysAndValues: string): string {
  return `SELECT json_build_object(${keysAndValues})::text AS ${answerColumn}`;
}

function literal(text: string): string {
  return `'${text.replaceAll("'", "''")}'`;
}
