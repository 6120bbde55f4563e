import { join } from "node:path";
import { packageDir, run } from "./processes.mjs";

/** The ORMs are installed beside the runner of the table of PostgreSQL cases. */
export const ormDir = join(packageDir, "../ormtest/node");

export function installOrms() {
  return run(join(ormDir, "install"), [], { timeout: 0 });
}
