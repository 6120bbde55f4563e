// The parts of wire/holdfast/v1/holdfast.proto that the client uses. 64-bit integers are
// strings, and responses omit zero values.

export interface SessionRef {
  readonly id: string;
  readonly secret: string;
}

export interface RequestId {
  readonly lane: number;
  readonly n: string;
}

/** What an acquire asks for, apart from its identity and its wait. */
export interface LockTerms {
  readonly lock: string;
  readonly shared?: true | undefined;
  readonly limit?: number | undefined;
  /** Queues although the lock is in use with another limit. */
  readonly awaitsLimit?: true | undefined;
  /** In base64. */
  readonly value?: string | undefined;
  readonly lockDelayMs?: number | undefined;
  readonly oncePerMs?: number | undefined;
  readonly onceFor?: string | undefined;
  /** Set if the key is an occurrence of it. */
  readonly schedule?: string | undefined;
  readonly rememberMs?: number | undefined;
  readonly retryFailed?: true | undefined;
  /** Waits while the key is running, and is refused with its outcome. */
  readonly awaitOutcome?: true | undefined;
  readonly maxHoldMs?: number | undefined;
  readonly candidate?: true | undefined;
}

export interface GrantMessage {
  readonly number: string;
  readonly token: string;
  /** Repeats the request's key, if the service has honoured it. */
  readonly onceFor?: string;
  /** How many keys the lock has dropped before their time. */
  readonly forgottenEarly?: number;
  /** The key stays unused until `ConfirmRun`. */
  readonly unconfirmed?: boolean;
  /** `ConfirmRun` may go through the session's channel. Only servers say so. */
  readonly confirmByFrame?: boolean;
}

export interface RunMessage {
  readonly key: string;
  readonly outcome: "running" | "succeeded" | "failed" | "lost";
  readonly attempts: number;
  readonly label?: string;
  readonly host?: string;
  readonly schedule?: string;
}

export interface Declaration {
  readonly cron?: string;
  readonly timeZone?: string;
  readonly automaticGrace?: boolean;
  readonly failures?: string;
  readonly provisional?: boolean;
}

export interface StartFailure {
  readonly lock: string;
  readonly key: string;
  readonly label: string;
  readonly host: string;
  readonly reason: string;
  readonly rememberMs: number;
}

export interface JobMessage {
  readonly schedule?: Declaration | null;
  readonly retired?: boolean;
  /** Only the engine has it: the time after which an occurrence still needs a run. */
  readonly expectedAfterMs?: number;
}

export interface JobRequest {
  readonly lock: string;
  readonly schedule: Declaration;
  readonly by: string;
  /** Only for the engine: whether the job expects no earlier occurrence. */
  readonly restart?: boolean | undefined;
}

export interface Revocation {
  readonly grant: string;
  readonly cause?: string;
  readonly by?: string;
}

export interface ErrorInfo {
  readonly kind?: string;
  readonly outcome?: string;
  readonly holder?: { readonly label?: string; readonly host?: string };
  readonly opensInMs?: string;
  readonly quota?: string;
  readonly limitInUse?: number;
  readonly message?: string;
  readonly run?: RunMessage;
  readonly leaderAddress?: string;
  readonly term?: string;
}

export interface HolderMessage {
  readonly token: string;
  readonly sessionId?: string;
  readonly label?: string;
  readonly host?: string;
  readonly shared?: boolean;
  readonly heldMs?: string;
}

export interface LockMessage {
  readonly holders?: readonly HolderMessage[];
  /** In base64. */
  readonly value?: string;
  readonly waiters?: number;
  readonly queue?: readonly { readonly sessionId?: string }[];
  readonly runs?: readonly RunMessage[];
  readonly opensInMs?: string;
}

export interface Status {
  readonly domain?: string;
  readonly incarnation?: string;
  readonly epoch?: number;
  readonly clusterVersion?: number;
  readonly appliedIndex?: string;
  readonly term?: string;
}

/** The request and response of each method. */
export interface Methods {
  OpenSession: [{ secret: string; ttlMs: number; label: string; host: string }, { sessionId: string }];
  KeepAlive: [{ session: SessionRef }, { revoked?: Revocation[]; contended?: string[] }];
  EndSession: [{ session: SessionRef }, object];
  Acquire: [
    { session: SessionRef; request: RequestId; waitForever?: true | undefined; confirmRun?: true | undefined } & LockTerms,
    { grant: GrantMessage; ended?: boolean },
  ];
  ConfirmRun: [{ session: SessionRef; token: string }, object];
  Cancel: [{ session: SessionRef; request: RequestId }, object];
  Release: [
    { session: SessionRef; grant: string; failed?: true | undefined },
    /** Only the engine names the `cause` of an earlier end. */
    { ended?: boolean; cause?: string | null | undefined },
  ];
  RefundPeriod: [{ session: SessionRef; token: string }, object];
  SignToken: [{ session: SessionRef; token: string; audience: string }, { sequencer: string }];
  GetLock: [{ lock: string; queueLimit: number }, { lock?: LockMessage }];
  ListJobs: [{ lock: string }, { jobs?: JobMessage[] }];
  EnsureJob: [JobRequest, { job?: JobMessage }];
  SetJob: [JobRequest, object];
  ReportStartFailure: [StartFailure, object];
  WhoAmI: [object, { quotas?: { name: string; limit: string }[] }];
  GetStatus: [object, Status];
  ClusterStatus: [object, { members?: { clientAddress?: string }[] }];
}

export type Method = keyof Methods;
export type RequestOf<M extends Method> = Methods[M][0];
export type ResponseOf<M extends Method> = Methods[M][1];

/** The field that a successful response must have. Without it, some other program has answered. */
export const requiredFields: Partial<Record<Method, string>> = {
  OpenSession: "sessionId",
  KeepAlive: "ttlMs",
  Acquire: "grant",
  SignToken: "sequencer",
  GetStatus: "role",
};

const services: Partial<Record<Method, string>> = {
  RefundPeriod: "PeriodService",
  ConfirmRun: "RunService",
  EnsureJob: "RunService",
  ListJobs: "ScheduleService",
  SetJob: "ScheduleService",
  ReportStartFailure: "ScheduleService",
  WhoAmI: "AccessService",
};

/** Returns the URL path of a method. */
export function pathOf(method: Method): string {
  return `/holdfast.v1.${services[method] ?? "LockService"}/${method}`;
}
