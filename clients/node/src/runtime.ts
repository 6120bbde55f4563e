// The runtime's own clock and scheduler. Leases run in real time, so a test library's fake
// timers must not reach them, whether they are installed before or after this module loads.
import { performance } from "node:perf_hooks";
import timers from "node:timers";

/** Returns a function of `owner`. Jest, Vitest and Sinon keep the original on their fake's clock. */
function original<Owner, Name extends keyof Owner & string>(owner: Owner, name: Name): Owner[Name] {
  const fake = owner[name] as { clock?: Record<string, Owner[Name] | undefined> };
  return fake.clock?.[`_${name}`] ?? owner[name];
}

export const setTimeout = original(timers, "setTimeout");
export const clearTimeout = original(timers, "clearTimeout");
export const setInterval = original(timers, "setInterval");
export const setImmediate = original(timers, "setImmediate");
export const queueMicrotask = original(globalThis, "queueMicrotask");
export const performanceNow = performance.now.bind(performance);
