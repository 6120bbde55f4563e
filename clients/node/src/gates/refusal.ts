import { RefusedError } from "../errors.js";
import { asRefusal as asMySQLRefusal } from "./mysql/driver-errors.js";
import { asRefusal as asPostgresRefusal } from "./postgres/driver-errors.js";
import { layersOf, maxDepth } from "./sql/driver-errors.js";

/** Returns the gate's refusal that an error is or was caused by, whichever driver or ORM has wrapped it. */
export function refusalOf(error: unknown): RefusedError | undefined {
  for (let depth = 0; depth < maxDepth && typeof error === "object" && error !== null; depth++) {
    const refusal = layersOf(error).find((layer) => layer instanceof RefusedError) ?? asPostgresRefusal(error, undefined) ?? asMySQLRefusal(error, undefined);
    if (refusal) return refusal;
    error = (error as Error).cause;
  }
  return undefined;
}
