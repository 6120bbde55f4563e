// Earlier releases, from the script that provides them to every language.
import { cpSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { packageDir, run, temporaryDirectory } from "./processes.mjs";

const ask = async (...args) => (await run(join(packageDir, "../../internal/compat/release"), args, { timeout: 0 })).trim();

/** Returns the commits of a release and all later ones. */
export const releasesSince = async (first) => (await ask("list", first)).split("\n");

/** Returns the commits of the releases whose programs this tier builds. */
export const builtReleases = async () => (await ask("built")).split("\n");

/** Returns a directory with a release's files. All tests share it, so none may change it. */
export const releasedTree = (release) => ask("tree", release);

export const releasedBinary = (release) => ask("binary", release);

/** Returns a directory with a release's built client. */
export async function buildReleasedClient(release) {
  const parent = temporaryDirectory();
  const client = join(parent, "client");
  cpSync(join(await releasedTree(release), "clients/node"), client, { recursive: true });
  symlinkSync(join(packageDir, "node_modules"), join(parent, "node_modules"));
  await run(process.execPath, ["scripts/build.mjs", "--no-types"], { cwd: client });
  return client;
}
