/// <reference lib="esnext.disposable" preserve="true" />

export { Client } from "./client.js";
export type { CloseOptions } from "./client.js";
export type { ClientOptions, TlsOptions } from "./config/settings.js";
export { engineInstallSql } from "./engine/install.js";
export type { EngineInstallOptions } from "./engine/install.js";
export {
  BusyError,
  ClosedError,
  DeniedError,
  HeldByYouError,
  HoldfastError,
  InvalidError,
  LimitError,
  LockLostError,
  OutcomeUnknownError,
  RefusedError,
  UnavailableError,
} from "./errors.js";
export type { ErrorCode, Holder, LossReason, Run } from "./errors.js";
export * from "./gates/index.js";
export type { Grant, HeldLock, ReleaseOptions } from "./grant.js";
export type { CurrentHolder, LockState } from "./inspection.js";
export type { LockSet } from "./lock-set.js";
export { Schedule } from "./schedule/schedule.js";
export type { AcquireOptions, LeadOptions, LockEntry, LockOptions, LockSetOptions, RunOnceForOptions } from "./options.js";
