/** The kind of refusal for each SQLSTATE of the SQL gates. */
export const refusalKinds = new Map([
  ["ZHF01", "stale"],
  ["ZHF10", "malformed"],
  ["ZHF11", "malformed"],
  ["ZHF12", "domain"],
  ["ZHF13", "lock"],
  ["ZHF14", "slot"],
  ["ZHF15", "stale"],
  ["ZHF16", "fork"],
  ["ZHF17", "shared"],
  ["ZHF18", "revocation"],
  ["ZHF19", "unarmed"],
  ["ZHF20", "bad-record"],
  ["ZHF21", "expired"],
  ["ZHF22", "template"],
]);

/** Errors can refer to each other in a cycle. */
export const maxDepth = 8;

/** Returns an error and the errors that ORMs have wrapped in it, outermost first. */
export function layersOf(error: unknown): object[] {
  const layers: object[] = [];
  while (typeof error === "object" && error !== null && layers.length < maxDepth) {
    layers.push(error);
    const { original, driverError, meta, driverAdapterError, cause, name } = error as Record<string, unknown>;
    // Drizzle and Prisma use `cause`. So do applications, whose errors must stay their own.
    const wrapsCause = "params" in error || name === "DriverAdapterError";
    error = wrapsCause ? cause : (original ?? driverError ?? driverAdapterError ?? meta);
  }
  return layers;
}

/**
 * Repeats an attempt that failed like a closed connection, twice at most. A pool may hand out a dead
 * connection, and postgres.js 3 gives a closed connection's error to the first statement on its successor.
 */
export async function retryDisconnects<T>(attempt: () => PromiseLike<T>, isSafeDisconnect: (error: unknown) => boolean): Promise<T> {
  for (let retries = 0; ; retries++) {
    try {
      return await attempt();
    } catch (error) {
      if (retries === 2 || !isSafeDisconnect(error)) throw error;
    }
  }
}
