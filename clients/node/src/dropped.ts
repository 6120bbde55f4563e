import type { Holding } from "./session/holding.js";
import { warn } from "./warning.js";

// An open client does not release the lock, because the program may still be working under its token.
const registry = new FinalizationRegistry<readonly Holding[]>((holdings) => {
  for (const holding of holdings) {
    const { terms, releasing, lost, session } = holding;
    if (releasing) continue;
    session.drop(holding);
    if (lost) continue;
    warn(`the grant of lock ${JSON.stringify(terms.lock)} was dropped without a release: the lock stays held until the client is closed`);
  }
});

/** Logs a warning if `handle` is garbage-collected while its locks are held. */
export function warnIfDropped<Handle extends object>(handle: Handle, holdings: readonly Holding[]): Handle {
  registry.register(handle, holdings);
  return handle;
}
