// The fields of holdfast.v1 messages that the console reads. JSON omits zero values
// and has 64-bit integers as strings. IDs and tokens must stay strings: Number rounds them.

/**
 * @typedef {{sessionId?: string, identity?: string, label?: string, host?: string}} Owner
 * @typedef {Owner & {grant: string, tokenNumber: string, heldMs?: string, grantedUnixMs?: string, ttlLeftMs?: string, shared?: boolean,
 *   revoked?: boolean, revokeCause?: string, revokeBy?: string, lastHeardMs?: string, kind?: string,
 *   overdue?: boolean}} Holder
 * @typedef {Owner & {place?: number, waitedMs?: string, shared?: boolean, onceFor?: string, kind?: string}} Waiter
 * @typedef {Owner & {key: string, outcome: string, attempts?: number, started: string, ended?: string, startedAgoMs?: string, endedAgoMs?: string,
 *   grant: string, exitCode?: number, signal?: string, cause?: string, reason?: string, dismissed?: boolean, previous?: Run}} Run
 * @typedef {{lock: string, lastRun?: Run, lastSuccess?: Run, overdue?: boolean, retired?: boolean, nextDue?: string, deadline?: string, succeeded?: string,
 *   schedule?: {cron?: string, timeZone?: string, everyMs?: string, graceMs?: string, automaticGrace?: boolean, failures?: string},
 *   running?: boolean, missed?: string, failedKeyCount?: number, failedKeys?: Run[]}} Job
 * @typedef {{name: string, used?: string, limit: string}} Capacity
 * @typedef {{name: string, holders?: Holder[], holderCount?: number, waiters?: number, queue?: Waiter[], limit?: number,
 *   value?: string, closedCause?: string, opensInMs?: string, closedBy?: Owner, runs?: Run[], runCount?: number, lastSuccess?: Run, forgottenEarly?: number,
 *   lastHold?: Owner & {grantedUnixMs: string, endedUnixMs: string}}} Lock
 * @typedef {{read: {revision?: string}}} Read
 * @typedef {{event: Owner & {grant: string, tokenNumber: string, cause: string, by?: string, onceFor?: string, failed?: boolean, unixMs?: string},
 *   agoMs?: string, heldMs?: string, revoked?: boolean, revokeCause?: string, stoppingMs?: string, silentMs?: string,
 *   grantedUnixMs?: string, freedBy?: string, notStarted?: boolean, reason?: string, exitCode?: number, signal?: string}} EndedGrant
 * @typedef {{ended?: EndedGrant[], lossesFromUnixMs?: string, failedRunsFromUnixMs?: string, longHoldsFromUnixMs?: string, omissions?: boolean}} Past
 * @typedef {{lock?: string, gate?: string, place?: string, from?: string, kind: string, use?: string, offered?: string, seen?: string,
 *   count?: number, last: string, ahead?: boolean}} Refusal
 * @typedef {Read & {lock: Lock, job?: Job, closingRevision?: string, ended?: EndedGrant[], historyMs?: string, past: Past, refusals?: Refusal[]}} Inspection
 * @typedef {{id: string, name?: string, clientAddress?: string, learner?: boolean, known?: boolean, reached?: boolean, matchIndex?: string,
 *   receivesSnapshot?: boolean, supports?: number}} Member
 * @typedef {{nodeId: string, leaderId?: string, term?: string, commitIndex?: string, ready?: boolean, notReadyReason?: string,
 *   version?: string, clusterVersion: number, supports: number, members?: Member[], certificates?: {use: string, file: string, validForMs?: string}[]}} Cluster
 * @typedef {{steps: {waiter: Waiter, holds: string, waitsFor: string}[], length: number}} Deadlock
 * @typedef {Read & {waiters?: number, queueCount?: number, longestQueue?: number, queues?: {lock: string, waiters: number, oldest: Waiter}[],
 *   deadlockCount?: number, deadlocks?: Deadlock[], incomplete?: boolean, cluster: Cluster,
 *   jobCount?: number, unhealthyJobCount?: number, jobs?: Job[], capacities?: Capacity[],
 *   overdueHoldCount?: number, overdueHolds?: {lock: string, holder: Holder}[],
 *   totals: {locks?: string, sessions?: string, leases?: string, wholeCluster?: boolean}}} Diagnosis
 * @typedef {{enforced?: boolean, identity?: string, credential?: string, operator?: boolean, readsLocks?: boolean, readsKeys?: boolean,
 *   engine?: boolean, quotas?: {name: string, limit: string, used?: string}[]}} Identity
 * @typedef {{name: string, limit?: string, used?: string, refused?: string}} QuotaUsage
 * @typedef {{name: string, roles?: string[], quotas: QuotaUsage[], denied?: string}} IdentityUsage
 * @typedef {Owner & {id: string, lease?: string, ttlMs?: string, ttlLeftMs?: string, ageMs?: string, suspected?: boolean,
 *   holds?: string[], holdsCount?: number, waitsFor?: string[], waitsCount?: number}} Session
 * @typedef {{key: string, value?: string, valueSize?: number, queue?: string, place?: number, session?: Session}} LeasedKey
 * @typedef {{session: Session, keys?: LeasedKey[], keyCount?: number}} Lease
 * @typedef {{name: string, queue?: boolean, keys: LeasedKey[], keyCount: number}} KeyLock
 * @typedef {{call: string, by?: string, credential?: string, peer?: string, on?: string, outcome: string, kind?: string, count: number, told: string}} AuditCall
 * @typedef {Read & {nextPageToken?: string}} Page
 */

/**
 * The response of each method.
 * @typedef {{
 *   "AccessService/WhoAmI": Identity,
 *   "AccessService/Can": {allowed?: boolean},
 *   "DiagnosticsService/Diagnose": Diagnosis,
 *   "DiagnosticsService/InspectLock": Inspection,
 *   "InventoryService/ListIdentities": Page & {identities?: IdentityUsage[], missingMembers?: string[]},
 *   "InventoryService/ListKeyLocks": Page & {locks?: KeyLock[]},
 *   "InventoryService/ListLeases": Page & {leases?: Lease[]},
 *   "InventoryService/SurveyMembers": {members: Cluster[]},
 *   "LockService/ClusterStatus": Cluster,
 *   "LockService/ListAudit": Read & {records?: {revision: string, call: AuditCall}[]},
 *   "ScheduleService/ListJobs": {jobs?: Job[]},
 *   "LockService/ListLocks": Page & {locks?: Lock[]},
 *   "LockService/ListRefusals": Read & {records?: {revision: string, token: Refusal}[]},
 *   "LockService/ListSessions": Page & {sessions?: Session[]},
 *   "LockService/Poll": object,
 *   "LockService/RevokeGrant": {revision?: string, revocationToken?: string, note?: string},
 *   "PeriodService/ReopenLock": {opensInMs?: string},
 * }} Responses
 */

/**
 * @typedef {Node | string | false | undefined} Child
 * @typedef {{params: URLSearchParams, allowStale: boolean, signal: AbortSignal, who: Identity}} Query
 *
 * @typedef {object} View One loaded page.
 * @property {string} title
 * @property {(live: boolean, answering: boolean) => Child[]} render A view is not live without a quorum, even if its member still answers.
 * @property {{afterRevision?: string, lock?: string, prefix?: string}} [poll] The request that waits for its next change, if there is one.
 * @property {(signal: AbortSignal) => Promise<void>} [watch] Waits for a change that is no event.
 * @property {boolean} [message] It shows no data.
 * @property {boolean} [final] Loading it again cannot change it.
 */
/** Makes this file a module. */
export {};
